"""Clients read topics that were compacted, with gaps at their start, inside and at their end."""

import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import odd_logs
from harness.brokers import Highwater
from harness.java import tool
from harness.processes import INSTALLED, SOURCES, require, run, wait_for
from harness.rdkafka import Client

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
LEFT = [(2 + 3 * place, codec) for place, codec in enumerate(CODECS)]
# The last record of a log stays, even if it is a tombstone that has expired.
LAST = (17, "")


@pytest.fixture(scope="module")
def cleaned(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Highwater]:
    """A broker whose topic `table` holds the middle record of a batch of each codec, and `LAST`."""
    folder = tmp_path_factory.mktemp("compaction")
    with Highwater(folder, settings={"compaction.check_ms": 50}) as broker:
        broker.cli(
            "topic create table --compact -c max.compaction.lag.ms=1 -c delete.retention.ms=0"
        )
        client = Client(broker.bootstrap)
        old = {"key": "deleted", "value": "compressible" * 50}
        client.send("table", [old])
        for codec in CODECS:
            records = [old, {"key": codec, "value": codec}, old]
            client.send("table", records, {"compression.type": codec, "linger.ms": 1000})
        client.send("table", [{"key": key, "value": None} for key in ("deleted", "last")])
        wait_for("compaction", lambda: broker.cli("consume table -e").splitlines() == [*CODECS, ""])
        yield broker


def test_librdkafka_reads_a_compacted_topic(cleaned: Highwater) -> None:
    read = Client(cleaned.bootstrap).read("table")
    assert [(one.offset(), (one.value() or b"").decode()) for one in read] == [*LEFT, LAST]


def test_the_lag_on_a_compacted_topic_is_called_a_bound(cleaned: Highwater, group: str) -> None:
    Client(cleaned.bootstrap).commit(group, "table", 0)
    (described,) = cleaned.cli_json(f"group describe {group}")
    assert (described["lag"], described["lag_accuracy"]) == (LAST[0] + 1, "at_most")


@pytest.mark.parametrize("offset", [0, 3, 15, 16])
def test_kcat_reaches_the_end_from_a_compacted_offset(cleaned: Highwater, offset: int) -> None:
    require("kcat")
    read = run("kcat", "-b", cleaned.bootstrap, "-C", "-t", "table", "-e", "-o", offset)
    assert read.split() == [value for at, value in LEFT if at >= offset]


def test_java_reads_a_compacted_topic(cleaned: Highwater) -> None:
    arguments = f"--topic table --partition 0 --offset 0 --max-messages {len(CODECS)}"
    assert tool("consumer.ConsoleConsumer", cleaned.bootstrap, arguments).split() == CODECS


def follow_with_kafka_go(bootstrap: str, topic: str, _: int) -> str:
    require("go")
    return run(INSTALLED / "go-clients", "-bootstrap", bootstrap, "-follow", topic)


def follow_with_old_kafka_python(bootstrap: str, topic: str, end: int) -> str:
    python = ["env", f"PYTHONPATH={INSTALLED}/old-kafka-python", sys.executable, "-P"]
    return run(*python, SOURCES / "harness/old_kafka_python.py", bootstrap, topic, end)


Follow = Callable[[str, str, int], str]
# Neither can take an answer that holds only an empty batch. Both deliver abort markers as records,
# as they do with Kafka.
FRAGILE = pytest.mark.parametrize("follow", [follow_with_kafka_go, follow_with_old_kafka_python])


def assert_each_offset_once(broker: Highwater, follow: Follow, left: dict[str, list[int]]) -> None:
    for topic, end in odd_logs.ENDS.items():
        # In a log without any record, kafka-python waits at offset 0.
        printed = follow(broker.bootstrap, topic, end if left[topic] else 0)
        assert [int(offset) for offset in printed.split()] == [*left[topic], end], topic


@FRAGILE
def test_a_cleaned_log_ends_in_a_record(tmp_path: Path, follow: Follow) -> None:
    with Highwater(tmp_path, settings=odd_logs.EAGER_CLEANER) as broker:
        odd_logs.write_compacted(broker)
        odd_logs.wait_until_left(broker, odd_logs.LEFT)
        assert_each_offset_once(broker, follow, odd_logs.LEFT)


@FRAGILE
def test_an_old_log_that_ends_in_a_gap_is_read_once(tmp_path: Path, follow: Follow) -> None:
    with odd_logs.from_archive(tmp_path) as broker:
        assert_each_offset_once(broker, follow, odd_logs.LEFT_IN_ARCHIVE)


def test_librdkafka_and_highwater_reach_the_end_of_old_logs(tmp_path: Path) -> None:
    with odd_logs.from_archive(tmp_path) as broker:
        for topic, left in odd_logs.LEFT_IN_ARCHIVE.items():
            assert [one.offset() for one in Client(broker.bootstrap).read(topic)] == left
            assert broker.cli(rf"consume {topic} -e -f %o\n").split() == [str(at) for at in left]
