"""Frames that claim more than the broker's process may allocate. A failed allocation ends it."""

import struct
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from harness.brokers import Highwater
from harness.processes import TIMEOUT_S, allow_many_connections, connect
from harness.rdkafka import Client, values

PRODUCE, FETCH, METADATA, JOIN_GROUP, API_VERSIONS, SASL_AUTHENTICATE = 0, 1, 3, 11, 18, 36
# Twice the default of `requests.memory_bytes`.
HEADROOM_BYTES = 512 << 20
CONNECTIONS = 900
HUGE = struct.pack(">i", 2**31 - 1)
HUGE_VARINT = b"\xff\xff\xff\xff\x07"


def frame(api: int, version: int, rest: bytes, size: int | None = None) -> bytes:
    """`rest` follows the client id, so in flexible versions it starts with the header's tags."""
    content = struct.pack(">hhih", api, version, 0, -1) + rest
    return struct.pack(">i", size or len(content)) + content


# No transactional id, acks=1, a timeout, and the one topic `t`.
TO_TOPIC = struct.pack(">hhiih1s", -1, 1, 1000, 1, 1, b"t")
MALFORMED = {
    "size of the frame": HUGE,
    "negative size": struct.pack(">i", -1),
    "size of Produce": frame(PRODUCE, 3, b"", size=101 << 20),
    "size of Metadata": frame(METADATA, 1, b"", size=16 << 20),
    "topics of Metadata": frame(METADATA, 1, HUGE),
    "topics of flexible Metadata": frame(METADATA, 12, b"\0" + HUGE_VARINT),
    "topics of Fetch": frame(FETCH, 4, bytes(17) + HUGE),
    "partitions of Produce": frame(PRODUCE, 3, TO_TOPIC + HUGE),
    "size of records": frame(PRODUCE, 3, TO_TOPIC + struct.pack(">ii", 1, 0) + HUGE),
    "protocols of JoinGroup": frame(JOIN_GROUP, 0, bytes(10) + HUGE),
    "size of a login": frame(SASL_AUTHENTICATE, 1, HUGE),
    "size of a string": frame(API_VERSIONS, 3, b"\0" + HUGE_VARINT),
    "tagged fields": frame(METADATA, 12, HUGE_VARINT),
    "size of a tagged field": frame(METADATA, 12, b"\1\0" + HUGE_VARINT),
    "endless varint": frame(METADATA, 12, b"\0" + b"\xff" * 20),
    "two million empty names": frame(METADATA, 1, struct.pack(">i", 2_000_000) + bytes(4_000_000)),
    "unknown API": frame(30_000, 0, HUGE),
    "unknown version": frame(METADATA, 30_000, HUGE),
}


@pytest.fixture
def capped(tmp_path: Path) -> Iterator[Highwater]:
    with Highwater(tmp_path, settings={"requests.memory_wait_ms": 500}) as broker:
        broker.process(1).cap_memory(HEADROOM_BYTES)
        yield broker


def assert_serves(broker: Highwater) -> None:
    broker.process(1).assert_running()
    client = Client(broker.bootstrap)
    topic = client.create_topic()
    client.produce(topic, ["alive"])
    assert values(client.read(topic)) == ["alive"]


def test_a_false_size_or_count_closes_the_connection(capped: Highwater) -> None:
    for claim, data in MALFORMED.items():
        with connect(capped.bootstrap) as connection, suppress(ConnectionError):
            # Below `server.stall_timeout_ms`, which would close it too.
            connection.settimeout(TIMEOUT_S / 4)
            connection.sendall(data)
            assert connection.recv(1) == b"", claim
    assert_serves(capped)


def test_unfinished_frames_of_many_connections_share_one_budget(capped: Highwater) -> None:
    allow_many_connections()
    # Enough of each frame arrives that the broker makes room for more than a megabyte of it.
    beginning = frame(PRODUCE, 3, bytes(32 << 10), size=16 << 20)
    with ExitStack() as stack:
        for _ in range(CONNECTIONS):
            with suppress(ConnectionError):
                stack.enter_context(connect(capped.bootstrap)).sendall(beginning)
        capped.process(1).wait_for_output("has reached requests.memory_bytes")
    assert_serves(capped)
