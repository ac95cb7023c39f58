"""Kafka's clients read the data directories that released brokers wrote."""

import json
from contextlib import suppress
from pathlib import Path

import pytest

from harness.brokers import Highwater
from harness.processes import SOURCES, TIMEOUT_S, run, wait_for
from harness.rdkafka import Client
from harness.records import message_as_json

DATA = SOURCES.parents[1] / "tests/tests/released/data"
NAMES = sorted(archive.name.removesuffix(".tar.gz") for archive in DATA.iterdir())
# Cleaning and retention would change a topic between two reads.
SETTINGS = {"compaction.enabled": "false", "upkeep.retention_check_ms": 86_400_000}


def end_transactions(broker: Highwater) -> None:
    """Otherwise a timeout could abort one between two reads."""
    for transaction in broker.cli_json("transaction list"):
        # The timeout may come first.
        with suppress(AssertionError):
            broker.cli(f"transaction abort {transaction['owner']}")
    wait_for("the end of all transactions", lambda: not broker.cli_json("transaction list"))


@pytest.mark.parametrize("name", NAMES)
def test_both_protocols_read_the_same(tmp_path: Path, name: str) -> None:
    (tmp_path / "data-1").mkdir()
    run("tar", "-xzf", DATA / f"{name}.tar.gz", "-C", tmp_path / "data-1")
    bucket = tmp_path / "data-1/bucket"
    remote = {"remote.url": bucket} if bucket.exists() else {}
    with Highwater(tmp_path, settings={**SETTINGS, **remote}) as broker:
        client = Client(broker.bootstrap)
        topics = [topic["topic"] for topic in broker.cli_json("topic list")]
        assert topics
        listed = set(client.admin.list_topics(timeout=TIMEOUT_S).topics)
        assert listed - {"__consumer_offsets"} == set(topics)
        end_transactions(broker)
        for topic in topics:
            for isolation in ("committed", "uncommitted"):
                lines = broker.cli(f"consume {topic} -e --isolation {isolation} --format json")
                over_grpc = [json.loads(line) for line in lines.splitlines()]
                messages = client.read(topic, {"isolation.level": f"read_{isolation}"})
                over_kafka = [message_as_json(message) for message in messages]
                for records in (over_grpc, over_kafka):
                    records.sort(key=lambda record: record["partition"])
                assert over_kafka == over_grpc, f"{topic}, {isolation}"
