"""Producing and fetching with confluent-kafka."""

import time
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_END, TIMESTAMP_LOG_APPEND_TIME, KafkaError, TopicPartition

from harness.processes import TIMEOUT_S, wait_for
from harness.rdkafka import Client, unique_name, values
from harness.wire import Connection

# In the order of their numbers in a record batch.
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
CODEC_BYTE = 22


@pytest.mark.parametrize("codec", CODECS)
def test_batches_stay_compressed(bootstrap: str, client: Client, topic: str, codec: str) -> None:
    texts = [f"{number} " * 100 for number in range(500)]
    client.produce(topic, texts, {"compression.type": codec})
    assert values(client.read(topic)) == texts

    # librdkafka silently sends plain batches if it misses one of several API versions.
    wanted = [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1}]}]
    with closing(Connection(bootstrap)) as connection:
        fetched = connection.ask("Fetch", 12, Topics=wanted)["Responses"][0]["Partitions"][0]
    assert CODECS[fetched["Records"][CODEC_BYTE] & 7] == codec


@pytest.mark.parametrize("acks", ["0", "1", "all"])
def test_records_are_stored_at_every_acks(client: Client, topic: str, acks: str) -> None:
    client.produce(topic, "abc", {"acks": acks, "enable.idempotence": False})
    wait_for("the records", lambda: values(client.read(topic)) == ["a", "b", "c"])


def test_pipelined_idempotent_batches_keep_their_order(client: Client) -> None:
    topic = client.create_topic(3)
    records = [{"value": str(number), "partition": number % 3} for number in range(900)]
    reports = client.send(topic, records, {"batch.num.messages": 7, "linger.ms": 0})
    expected = sorted((number % 3, number // 3, b"%d" % number) for number in range(900))
    for messages in (reports, client.read(topic)):
        assert sorted((m.partition(), m.offset(), m.value()) for m in messages) == expected


def test_log_append_time_replaces_the_timestamp(client: Client) -> None:
    topic = client.create_topic(config={"message.timestamp.type": "LogAppendTime"})
    (report,) = client.send(topic, [{"value": "a", "timestamp": 1000}])
    (record,) = client.read(topic)
    assert record.timestamp() == (TIMESTAMP_LOG_APPEND_TIME, report.timestamp()[1])
    assert record.timestamp()[1] > 1000


def test_a_producer_goes_on_after_a_record_that_is_too_large(client: Client) -> None:
    topic = client.create_topic(config={"max.message.bytes": "2000"})
    records = [{"value": "a"}, {"value": "x" * 3000}, {"value": "b"}]
    reports = client.send(topic, records, {"batch.num.messages": 1, "max.in.flight": 1})
    errors = [error.code() for report in reports if (error := report.error())]
    assert errors == [KafkaError.MSG_SIZE_TOO_LARGE]
    assert values(client.read(topic)) == ["a", "b"]


def test_a_batch_above_the_fetch_limit_is_delivered(client: Client, topic: str) -> None:
    client.send(topic, [{"value": "x" * 500_000}])
    limits = {"message.max.bytes": 1000, "fetch.max.bytes": 1000, "max.partition.fetch.bytes": 1000}
    assert values(client.read(topic, limits)) == ["x" * 500_000]


def test_offsets_are_found_by_time(client: Client, topic: str, group: str) -> None:
    start = int(time.time() * 1000)
    client.send(topic, [{"timestamp": start + later} for later in (0, 10, 20)])
    with closing(client.consumer(group)) as consumer:
        for later, offset in [(-5, 0), (10, 1), (11, 2), (21, OFFSET_END)]:
            wanted = [TopicPartition(topic, 0, start + later)]
            assert consumer.offsets_for_times(wanted, TIMEOUT_S)[0].offset == offset


def test_an_offset_out_of_range_is_reset(client: Client, topic: str, group: str) -> None:
    client.produce(topic, "a")
    with closing(client.consumer(group)) as consumer:
        consumer.assign([TopicPartition(topic, 0, 1000)])
        assert values(consumer.consume(1, TIMEOUT_S)) == ["a"]


def test_a_server_creates_no_topic_unasked(client: Client) -> None:
    name = unique_name()
    (report,) = client.send(name, [{"value": "a"}], {"topic.metadata.propagation.max.ms": 100})
    assert "Unknown topic" in str(report.error())
    assert name not in client.admin.list_topics(timeout=TIMEOUT_S).topics
