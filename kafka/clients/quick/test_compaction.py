"""Clients read a topic that was compacted, with gaps at its start, inside and at its end."""

from collections.abc import Iterator

import pytest

from harness.brokers import Highwater
from harness.java import tool
from harness.processes import require, run, wait_for
from harness.rdkafka import Client

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
LEFT = [(2 + 3 * place, codec) for place, codec in enumerate(CODECS)]


@pytest.fixture(scope="module")
def cleaned(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Highwater]:
    """A broker whose topic `table` holds only the middle record of one batch of each codec."""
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
        client.send("table", [{"key": "deleted", "value": None}])
        wait_for("compaction", lambda: broker.cli("consume table -e").splitlines() == CODECS)
        yield broker


def test_librdkafka_reads_a_compacted_topic(cleaned: Highwater) -> None:
    read = Client(cleaned.bootstrap).read("table")
    assert [(one.offset(), (one.value() or b"").decode()) for one in read] == LEFT


@pytest.mark.parametrize("offset", [0, 3, 15, 16])
def test_kcat_reaches_the_end_from_a_compacted_offset(cleaned: Highwater, offset: int) -> None:
    require("kcat")
    read = run("kcat", "-b", cleaned.bootstrap, "-C", "-t", "table", "-e", "-o", offset)
    assert read.split() == [value for at, value in LEFT if at >= offset]


def test_java_reads_a_compacted_topic(cleaned: Highwater) -> None:
    arguments = f"--topic table --partition 0 --offset 0 --max-messages {len(CODECS)}"
    assert tool("consumer.ConsoleConsumer", cleaned.bootstrap, arguments).split() == CODECS
