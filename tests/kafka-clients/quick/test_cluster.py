"""Three brokers, while leaders and coordinators are killed and partitions move."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from confluent_kafka import Message
from confluent_kafka.admin import NewTopic

from harness.brokers import Highwater, write_properties
from harness.java import tool, tool_command
from harness.processes import Process, wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, result, retried, values

KEYS = 30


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
