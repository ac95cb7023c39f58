"""`highwater import` and `export` with Apache Kafka on the other side."""

from pathlib import Path

import pytest

from harness.brokers import Highwater, apache_kafka
from harness.java import tool
from harness.rdkafka import Client, values


def content(client: Client, topic: str) -> list[object]:
    return [
        (record.key(), record.value(), record.headers(), record.timestamp())
        for record in client.read(topic)
    ]


@pytest.mark.parametrize("command", ["import --from", "export --to"])
def test_committed_records_and_a_groups_position_are_copied(tmp_path: Path, command: str) -> None:
    with apache_kafka(tmp_path) as kafka, Highwater(tmp_path) as highwater:
        source, target = Client(kafka), Client(highwater.bootstrap)
        if command.startswith("export"):
            source, target = target, source
        topic = source.create_topic()
        source.transact(topic, ["first", "aborted", "second"])
        source.commit("readers", topic, source.read(topic)[1].offset() or 0)
        for codec in ("gzip", "snappy", "lz4", "zstd"):
            headers = [("twice", b"1"), ("twice", None)]
            records = [{"key": codec, "value": value, "headers": headers} for value in ("", None)]
            source.send(topic, records, {"compression.type": codec})
            # Each run continues the copy.
            highwater.cli(f"{command} kafka://{kafka} {topic}")
        assert content(target, topic) == content(source, topic)
        position = target.committed("readers")
        unread = [record for record in target.read(topic) if (record.offset() or 0) >= position]
        assert values(unread)[0] == "second"


def test_a_move_is_taken_back(tmp_path: Path) -> None:
    with apache_kafka(tmp_path) as kafka, Highwater(tmp_path) as highwater:
        old, new = Client(kafka), Client(highwater.bootstrap)
        topic = old.create_topic()
        old.transact(topic, ["first", "aborted", "second"])
        limits = "producer_byte_rate=1000,request_percentage=50"
        tool("ConfigCommand", kafka, f"--alter --user ada --add-config {limits}")
        (ending,) = highwater.cli_json(f"import --from kafka://{kafka} {topic} --access --finish")
        assert ending["missing"] == 0
        assert "producer_byte_rate" in highwater.cli("quota list --format json")
        new.produce(topic, ["third", "fourth"])
        copies = new.read(topic)
        assert copies[2].offset() == ending["target_offset"]
        new.commit("early", topic, copies[1].offset() or 0)
        new.commit("late", topic, copies[3].offset() or 0)
        highwater.cli(f"export --to kafka://{kafka} {topic} --finish")
        records = old.read(topic)
        assert values(records) == ["first", "second", "third", "fourth"]
        offsets = [old.committed(group) for group in ("early", "late")]
        assert offsets == [records[1].offset(), records[3].offset()]
