"""Kafka's protocol and gRPC serve the same topics, records and groups."""

import json
import time
from typing import Any

import pytest

from harness.brokers import Highwater
from harness.java import tool
from harness.processes import wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, values
from harness.records import as_json

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
NOW_MS = int(time.time() * 1000)
RECORDS: list[dict[str, Any]] = [
    {"key": b"\xff\0", "value": bytes(range(256)) * 500, "headers": [], "timestamp": NOW_MS},
    {"key": b"tombstone", "value": None, "headers": [("null", None)], "timestamp": NOW_MS - 5},
    {"key": None, "value": b"", "headers": [("h", b"1"), ("h", b"\xfe")], "timestamp": NOW_MS + 5},
    {"key": b"", "value": "grüß".encode(), "headers": [("empty", b"")], "timestamp": NOW_MS},
]


@pytest.mark.parametrize("codec", CODECS)
def test_grpc_reads_what_kafka_wrote(
    highwater: Highwater, client: Client, topic: str, codec: str
) -> None:
    client.send(topic, RECORDS, {"compression.type": codec})
    lines = highwater.cli(f"consume {topic} -e --format json").splitlines()
    assert [json.loads(line) for line in lines] == [
        {"topic": topic, "partition": 0, "offset": offset, **as_json(record)}
        for offset, record in enumerate(RECORDS)
    ]


@pytest.mark.parametrize("codec", CODECS)
def test_kafka_reads_what_grpc_wrote(
    highwater: Highwater, client: Client, topic: str, codec: str
) -> None:
    lines = "".join(json.dumps(as_json(record)) + "\n" for record in RECORDS)
    highwater.cli(f"produce {topic} -z {codec} --format json", lines)
    read = [(m.key(), m.value(), m.headers() or [], m.timestamp()[1]) for m in client.read(topic)]
    assert read == [tuple(record.values()) for record in RECORDS]


def test_java_reads_every_codec_that_grpc_wrote(highwater: Highwater, topic: str) -> None:
    texts = [codec * 50_000 for codec in CODECS]
    for codec, text in zip(CODECS, texts, strict=True):
        highwater.cli(f"produce {topic} -z {codec}", text)
    arguments = f"--topic {topic} --partition 0 --offset 0 --max-messages {len(texts)}"
    assert tool("consumer.ConsoleConsumer", highwater.bootstrap, arguments).split() == texts


def test_a_key_goes_to_the_same_partition(highwater: Highwater, client: Client) -> None:
    topic, keys = client.create_topic(5), [f"key-{number}" for number in range(50)]
    client.produce(topic, keys, {"partitioner": "murmur2_random"})
    highwater.cli(f"produce {topic} -K :", "".join(f"{key}:\n" for key in keys))
    places = [(record.key(), record.partition()) for record in client.read(topic)]
    assert (len(places), len(set(places))) == (100, 50)


@pytest.mark.parametrize("protocol", ["eager", "kip-848"])
def test_a_group_moves_between_the_protocols(
    highwater: Highwater, client: Client, topic: str, group: str, protocol: str
) -> None:
    client.produce(topic, "abc")
    assert highwater.cli(f"consume {topic} -g {group} -n 1") == "a\n"

    with Member(client, group, topic, {**GROUP_PROTOCOLS[protocol], "client.id": "me"}) as member:
        wait_for("the commit", lambda: client.committed(group) == 3)
        (described,) = highwater.cli_json(f"group describe {group}")
        assert [(m["client"], m["partitions"]) for m in described["members"]] == [("me", 1)]
        assert described["lag"] == 0
    assert values(member.records) == ["b", "c"]

    wait_for("an empty group", lambda: not client.describe_group(group).members)
    client.produce(topic, "d")
    assert highwater.cli(f"consume {topic} -g {group} -n 1") == "d\n"
    highwater.cli(f"group seek {group} --to 2")
    assert client.committed(group) == 2
