"""Three brokers, while leaders and coordinators are killed and partitions move."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Message, Producer
from confluent_kafka.admin import NewTopic

from harness.brokers import Highwater, write_properties
from harness.java import tool, tool_command
from harness.processes import Process, wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, result, retried, values
from harness.wire import Connection

KEYS = 30
REQUEST_TIMED_OUT = 7


class VerifiableProducer(Process):
    """Kafka's tool of that name, made idempotent. It sends 0, 1, 2, ... under `KEYS` keys."""

    def __init__(self, folder: Path, bootstrap: str, topic: str) -> None:
        config = write_properties(
            folder / "producer.properties", {"enable.idempotence": "true", "retries": 1_000_000}
        )
        arguments = f"--topic {topic} --throughput 200 --repeating-keys {KEYS}"
        command = tool_command("VerifiableProducer", bootstrap, arguments)
        super().__init__(folder / "producer.log", *command, "--command-config", config)

    def wait_for_progress(self) -> None:
        """Waits for further acknowledgements of every key, and so from every partition."""
        seen = len(self.output())

        def all_keys_advanced() -> bool:
            self.assert_running()
            fresh = self.output()[seen:]
            return all(fresh.count(f'"key":"{key}"') >= 5 for key in range(KEYS))

        wait_for("acknowledgements", all_keys_advanced)

    def assert_stored_once_in_order(self, log: list[Message]) -> None:
        stored = {(m.partition(), m.offset()): m.value() for m in log}
        events = [json.loads(line) for line in self.output().splitlines() if line.startswith("{")]
        for event in events:
            if event["name"] == "producer_send_success":
                assert stored[event["partition"], event["offset"]] == event["value"].encode()
            elif event["name"] == "producer_send_error":
                # Stopping the tool can overtake its last `send`.
                assert "close" in event["message"], event

        by_key = defaultdict(list)
        for number in map(int, values(log)):
            by_key[number % KEYS].append(number)
        assert by_key == {key: list(range(key, len(log), KEYS)) for key in range(KEYS)}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Highwater]:
    with Highwater(tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: Highwater) -> Client:
    client = Client(cluster.bootstrap)
    client.wait_for_brokers(3)
    return client


def in_sync(client: Client, topic: str) -> bool:
    return all(len(partition.isrs) == 3 for partition in client.partitions(topic).values())


@pytest.mark.parametrize("protocol", ["cooperative", "kip-848"])
def test_kill_9_loses_and_repeats_nothing(
    cluster: Highwater, client: Client, group: str, tmp_path: Path, protocol: str
) -> None:
    topic = client.create_topic(4)
    victims: list[Callable[[], int]] = [
        lambda: client.partitions(topic)[0].leader,
        lambda: client.describe_group(group).coordinator.id,
        lambda: cluster.cli_json("cluster info")["controller"] or 0,
    ]

    def wait_for_a_commit() -> None:
        before = retried(lambda: client.committed(group))
        retried(lambda: client.committed(group) > before)

    with (
        Member(client, group, topic, GROUP_PROTOCOLS[protocol]) as first,
        Member(client, group, topic, GROUP_PROTOCOLS[protocol]) as second,
    ):
        first.wait_for_partitions(2)
        second.wait_for_partitions(2)
        with VerifiableProducer(tmp_path, cluster.bootstrap, topic) as producer:
            for find_victim in victims:
                producer.wait_for_progress()
                victim, committed = retried(find_victim), retried(lambda: client.committed(group))
                cluster.kill(victim)
                producer.wait_for_progress()
                assert retried(lambda: client.committed(group)) >= committed
                wait_for_a_commit()
                cluster.start(victim)
                retried(lambda: in_sync(client, topic))
            producer.stop()
        log = client.read(topic)
        producer.assert_stored_once_in_order(log)
        retried(lambda: client.committed(group) == len(log))

    # Membership survives a failover, so the group has no reason to read a record twice.
    producer.assert_stored_once_in_order(first.records + second.records)


def test_a_partition_moves_under_an_idempotent_producer(
    cluster: Highwater, client: Client, tmp_path: Path
) -> None:
    result(client.admin.create_topics([NewTopic("moving", 1, replica_assignment=[[1]])]))
    plan = tmp_path / "plan.json"
    move = {"topic": "moving", "partition": 0, "replicas": [3, 2]}
    plan.write_text(json.dumps({"version": 1, "partitions": [move]}))

    def reassign(action: str) -> str:
        arguments = f"--reassignment-json-file {plan} {action}"
        return tool("reassign.ReassignPartitionsCommand", cluster.bootstrap, arguments)

    with VerifiableProducer(tmp_path, cluster.bootstrap, "moving") as producer:
        producer.wait_for_progress()
        reassign("--execute")
        wait_for("the move", lambda: "is completed" in reassign("--verify"))
        election = "--election-type preferred --topic moving --partition 0"
        tool("LeaderElectionCommand", cluster.bootstrap, election)
        wait_for("the preferred leader", lambda: client.partitions("moving")[0].leader == 3)
        producer.wait_for_progress()
        producer.stop()
    producer.assert_stored_once_in_order(client.read("moving"))


def test_a_consumer_reads_from_its_own_rack(client: Client, topic: str, group: str) -> None:
    follower = retried(lambda: client.partitions(topic)[0].leader) % 3 + 1
    retried(lambda: in_sync(client, topic))
    sources = []

    def note_source(statistics: str) -> None:
        for of_topic in json.loads(statistics)["topics"].values():
            sources.append(of_topic["partitions"]["0"]["broker"])

    settings = {
        "client.rack": f"rack-{follower}",
        "statistics.interval.ms": 100,
        "stats_cb": note_source,
    }
    with Member(client, group, topic, settings) as member:
        wait_for("a fetch from the follower", lambda: follower in sources)
        client.produce(topic, "abc")
        member.wait_for_records(3)
    assert values(member.records) == ["a", "b", "c"]


@pytest.mark.parametrize("replicas", [[2, 3, 1], [2]])
def test_clients_go_on_with_a_topic_that_was_made_again(
    cluster: Highwater, client: Client, group: str, replicas: list[int]
) -> None:
    def create(brokers: list[int]) -> None:
        result(client.admin.create_topics([NewTopic("again", 1, replica_assignment=[brokers])]))

    create([1, 2, 3])
    for leader in (2, 3, 1):
        cluster.cli(f"cluster transfer-leader again 0 --to {leader}")
    refreshing = {"topic.metadata.refresh.interval.ms": 300}
    producer = Producer({**client.settings, **refreshing})
    with Member(client, group, "again", refreshing) as member:

        def round_trip(text: str) -> bool:
            producer.produce("again", text)
            producer.flush(1)
            return text in values(member.records)

        wait_for("a record of the first topic", lambda: round_trip("first"))
        result(client.admin.delete_topics(["again"]))
        create(replicas)
        wait_for("a record of the second topic", lambda: round_trip("second"))


def test_every_broker_lists_a_new_partition_at_once(cluster: Highwater, client: Client) -> None:
    topic = client.create_topic()
    with ExitStack() as stack:
        addresses = cluster.bootstrap.split(",")
        brokers = [stack.enter_context(closing(Connection(address))) for address in addresses]
        for count in range(2, 20):
            wanted = [{"Name": topic, "Count": count, "Assignments": None}]
            brokers[count % 3].ask("CreatePartitions", 2, Topics=wanted, TimeoutMs=60_000)
            for broker in brokers:
                (listed,) = broker.ask("Metadata", 9, Topics=[{"Name": topic}])["Topics"]
                assert len(listed["Partitions"]) == count


def test_an_offset_comes_with_the_epoch_of_its_record(cluster: Highwater, client: Client) -> None:
    result(client.admin.create_topics([NewTopic("epochs", 1, replica_assignment=[[1, 2, 3]])]))
    for timestamp, leader in [(1000, 2), (2000, 1)]:
        client.send("epochs", [{"value": "a", "timestamp": timestamp}])
        cluster.cli(f"cluster transfer-leader epochs 0 --to {leader}")
    with closing(Connection(cluster.bootstrap.split(",")[0])) as broker:

        def epoch_at(timestamp: int) -> int:
            wanted = [{"Name": "epochs", "Partitions": [{"Timestamp": timestamp}]}]
            (found,) = broker.ask("ListOffsets", 7, ReplicaId=-1, Topics=wanted)["Topics"]
            return int(found["Partitions"][0]["LeaderEpoch"])

        latest = retried(lambda: epoch_at(-1))
        first, second = (record.leader_epoch() or 0 for record in client.read("epochs"))
        assert [epoch_at(timestamp) for timestamp in (-2, 1000, 2000)] == [first, first, second]
        assert first < second < latest


def test_without_a_majority_requests_end_at_their_timeout(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3) as cluster:
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(3)
        topic = client.create_topic()
        cluster.kill(2)
        cluster.kill(3)
        short = {"TimeoutMs": 200}
        new = [{"Name": "new", "NumPartitions": 1, "ReplicationFactor": 1}]
        more = [{"Name": topic, "Count": 2, "Assignments": None}]
        with closing(Connection(cluster.bootstrap.split(",")[0])) as broker:
            results = [
                *broker.ask("CreateTopics", 7, Topics=new, timeoutMs=200)["Topics"],
                *broker.ask("CreatePartitions", 3, Topics=more, **short)["Results"],
                *broker.ask("DeleteTopics", 5, TopicNames=[topic], **short)["Responses"],
            ]
        assert [each["ErrorCode"] for each in results] == [REQUEST_TIMED_OUT] * 3
