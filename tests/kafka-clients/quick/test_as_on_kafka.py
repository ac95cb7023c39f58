"""What programs take for granted because Kafka does it. All of it passes with `--apache-kafka`."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import ConfigResource, ResourceType
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder

from harness.processes import TIMEOUT_S, wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, result, unique_name, values
from harness.wire import Connection, Fields

NOW_MS = int(time.time() * 1000)
UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER, INVALID_TIMESTAMP, UNKNOWN_TOPIC_ID = 3, 6, 32, 100


@pytest.fixture
def broker(bootstrap: str) -> Iterator[Connection]:
    with closing(Connection(bootstrap)) as connection:
        yield connection


def produce(broker: Connection, version: int, times: list[int], **topic: object) -> Fields:
    """Sends one batch with a record for each of the times."""
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for offset, timestamp in enumerate(times):
        builder.append(offset, timestamp, None, b"value", [])
    data = [{**topic, "PartitionData": [{"Records": bytes(builder.build())}]}]
    response = broker.ask("Produce", version, Acks=-1, TimeoutMs=60_000, TopicData=data)
    return dict(response["Responses"][0]["PartitionResponses"][0])


def fetch(broker: Connection, topic: str, partitions: int = 1) -> list[Fields]:
    wanted = [{"Partition": index, "PartitionMaxBytes": 1 << 20} for index in range(partitions)]
    response = broker.ask("Fetch", 12, Topics=[{"Topic": topic, "Partitions": wanted}])
    return [partition for each in response["Responses"] for partition in each["Partitions"]]


def commit(broker: Connection, group: str, topic: str, **partition: object) -> Fields:
    """Commits an offset from outside of the group, and reads it back."""
    broker.ask("FindCoordinator", 3, Key=group)
    commits = [{"Name": topic, "Partitions": [partition]}]

    def is_stored() -> bool:
        response = broker.ask("OffsetCommit", 8, GroupId=group, Topics=commits)
        return bool(response["Topics"][0]["Partitions"][0]["ErrorCode"] == 0)

    wait_for("the commit", is_stored)
    wanted = [{"Name": topic, "PartitionIndexes": [0]}]
    response = broker.ask("OffsetFetch", 7, GroupId=group, Topics=wanted)
    return dict(response["Topics"][0]["Partitions"][0])


def test_a_record_may_be_as_large_as_its_topic_says(client: Client) -> None:
    topic, value = client.create_topic(config={"max.message.bytes": "20971520"}), bytes(18_000_000)
    (report,) = client.send(topic, [{"value": value}], {"message.max.bytes": 30_000_000})
    assert report.error() is None
    assert [record.value() == value for record in client.read(topic)] == [True]


@pytest.mark.parametrize("codec", ["none", "lz4"])
def test_batches_get_the_codec_of_their_topic(
    broker: Connection, client: Client, codec: str
) -> None:
    topic, text = client.create_topic(config={"compression.type": "gzip"}), "a" * 1000
    client.produce(topic, [text], {"compression.type": codec})
    (partition,) = fetch(broker, topic)
    stored = DefaultRecordBatch(partition["Records"])
    assert stored.compression_type == DefaultRecordBatch.CODEC_GZIP
    assert values(client.read(topic)) == [text]


def test_the_record_with_a_wrong_time_is_named(broker: Connection, client: Client) -> None:
    topic = client.create_topic(config={"message.timestamp.before.max.ms": "86400000"})
    refused = produce(broker, 12, [NOW_MS, 0, NOW_MS], Name=topic)
    assert refused["ErrorCode"] == INVALID_TIMESTAMP
    assert [record["BatchIndex"] for record in refused["RecordErrors"]] == [1]


def test_one_replica_is_enough_for_any_min_insync_replicas(client: Client) -> None:
    topic = client.create_topic(config={"min.insync.replicas": "2"})
    client.produce(topic, ["a"], {"acks": "all"})
    assert values(client.read(topic)) == ["a"]


def test_a_string_need_not_be_utf8(broker: Connection, topic: str, group: str) -> None:
    stored = commit(broker, group, topic, CommittedOffset=7, CommittedMetadata=b"\x01\x80\xfe")
    assert (stored["CommittedOffset"], stored["Metadata"]) == (7, "\x01\ufffd\ufffd")


@pytest.mark.parametrize("length", [0, 255, 1000])
def test_a_group_id_may_be_empty_or_long(broker: Connection, topic: str, length: int) -> None:
    assert commit(broker, "g" * length, topic, CommittedOffset=7)["CommittedOffset"] == 7


@pytest.mark.parametrize("ending", ["t" * 3000, "\nline"], ids=["long", "line break"])
def test_a_transactional_id_may_be_any_text(client: Client, topic: str, ending: str) -> None:
    producer = Producer({**client.settings, "transactional.id": unique_name() + ending})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(topic, "a")
    producer.commit_transaction(TIMEOUT_S)
    assert values(client.read(topic)) == ["a"]


def test_a_pattern_may_be_long(client: Client, topic: str, group: str) -> None:
    pattern = f"^({'|'.join([*(unique_name() for _ in range(100)), topic])})$"
    with Member(client, group, pattern, GROUP_PROTOCOLS["kip-848"]) as member:
        member.wait_for_partitions(1)


def test_a_wide_request_is_answered_for_each_partition(broker: Connection, topic: str) -> None:
    count = 10_001
    expected = [0] + [UNKNOWN_TOPIC_OR_PARTITION] * (count - 1)
    assert sorted(each["ErrorCode"] for each in fetch(broker, topic, count)) == expected
    partitions = [{"PartitionIndex": index} for index in range(count)]
    wide = [{"Name": topic, "Partitions": partitions}]
    commit(broker, topic, topic)
    for response in (
        broker.ask("ListOffsets", 7, ReplicaId=-1, Topics=wide),
        broker.ask("OffsetCommit", 8, GroupId=topic, Topics=wide),
    ):
        assert sorted(each["ErrorCode"] for each in response["Topics"][0]["Partitions"]) == expected
    wanted = [{"Name": topic, "PartitionIndexes": range(count)}]
    (found,) = broker.ask("OffsetFetch", 7, GroupId=topic, Topics=wanted)["Topics"]
    offsets = sorted(each["CommittedOffset"] for each in found["Partitions"])
    assert offsets == [-1] * (count - 1) + [0]


def test_epoch_0_is_the_first_epoch(
    broker: Connection, client: Client, topic: str, group: str
) -> None:
    client.produce(topic, "abcde")
    epochs = [{"Topic": topic, "Partitions": [{"LeaderEpoch": 0}]}]
    (found,) = broker.ask("OffsetForLeaderEpoch", 4, Topics=epochs)["Topics"]
    assert found["Partitions"][0]["EndOffset"] == 5
    stored = commit(broker, group, topic, CommittedOffset=5, CommittedLeaderEpoch=0)
    assert stored["CommittedLeaderEpoch"] == 0


def test_an_id_does_not_name_a_later_topic(broker: Connection, client: Client, topic: str) -> None:
    old = broker.ask("Metadata", 12, Topics=[{"Name": topic}])["Topics"][0]["TopicId"]
    assert produce(broker, 13, [NOW_MS], TopicId=old)["ErrorCode"] == 0
    result(client.admin.delete_topics([topic]))
    client.create_topic(name=topic)

    def is_refused() -> bool:
        return bool(produce(broker, 13, [NOW_MS], TopicId=old)["ErrorCode"] == UNKNOWN_TOPIC_ID)

    wait_for("the refusal", is_refused)
    assert client.read(topic) == []


def test_a_session_leaves_out_what_has_not_changed(broker: Connection, client: Client) -> None:
    topic = client.create_topic(3)
    wanted = [{"Partition": index, "PartitionMaxBytes": 1 << 20} for index in range(3)]
    first = broker.ask("Fetch", 12, SessionEpoch=0, Topics=[{"Topic": topic, "Partitions": wanted}])
    assert len(first["Responses"][0]["Partitions"]) == 3
    client.send(topic, [{"value": "a", "partition": 1}])
    waiting = {"MinBytes": 1, "MaxWaitMs": 30_000}
    second = broker.ask("Fetch", 12, SessionId=first["SessionId"], SessionEpoch=1, **waiting)
    assert [each["PartitionIndex"] for each in second["Responses"][0]["Partitions"]] == [1]


def test_a_long_poll_ends_with_its_topic(broker: Connection, client: Client, topic: str) -> None:
    wanted = [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1 << 20}]}]
    with ThreadPoolExecutor(1) as pool:
        polling = pool.submit(broker.ask, "Fetch", 12, Topics=wanted, MinBytes=1, MaxWaitMs=600_000)
        assert client.read(topic) == []
        result(client.admin.delete_topics([topic]))
        (answer,) = polling.result(TIMEOUT_S)["Responses"]
    assert answer["Partitions"][0]["ErrorCode"] in (UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER)


def test_commits_can_be_read_as_a_topic(
    broker: Connection, client: Client, topic: str, group: str
) -> None:
    commit(broker, group, topic, CommittedOffset=7)
    (listed,) = broker.ask("Metadata", 12, Topics=[{"Name": "__consumer_offsets"}])["Topics"]
    assert listed["IsInternal"]
    names = b"".join(len(name).to_bytes(2) + name.encode() for name in (group, topic))
    commits = {record.key(): record.value() for record in client.read("__consumer_offsets")}
    assert (commits[b"\0\1" + names + bytes(4)] or b"")[2:10] == (7).to_bytes(8)


def test_tools_find_the_configs_and_features_that_they_look_for(
    bootstrap: str, broker: Connection, client: Client
) -> None:
    configs = result(client.admin.describe_configs([ConfigResource(ResourceType.BROKER, "1")]))
    assert "advertised.listeners" in configs
    assert bootstrap in configs["listeners"].value
    names = {"ClientSoftwareName": "wire", "ClientSoftwareVersion": "1"}
    features = {each["Name"] for each in broker.ask("ApiVersions", 4, **names)["FinalizedFeatures"]}
    assert features >= {"metadata.version", "group.version", "share.version", "transaction.version"}
