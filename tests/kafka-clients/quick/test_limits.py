"""Records at and beyond the limits of a topic."""

import asyncio
import subprocess
from pathlib import Path

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.errors import MessageSizeTooLargeError

from harness import odd_logs
from harness.brokers import binary
from harness.processes import TIMEOUT_S, attempt, require
from harness.rdkafka import Client, Settings, values


def test_aiokafka_goes_on_after_its_first_batch_was_refused(bootstrap: str, client: Client) -> None:
    topic = client.create_topic(config={"max.message.bytes": "1000"})

    async def send() -> None:
        async with AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True) as writer:
            with pytest.raises(MessageSizeTooLargeError):
                await writer.send_and_wait(topic, b"x" * 5000)
            for value in (b"a", b"b", b"c"):
                await writer.send_and_wait(topic, value)

    asyncio.run(asyncio.wait_for(send(), TIMEOUT_S))
    assert values(client.read(topic)) == ["a", "b", "c"]


@pytest.mark.parametrize("codec", ["none", "gzip"])
def test_large_keys_and_many_headers_are_stored(client: Client, topic: str, codec: str) -> None:
    records: list[Settings] = [
        {"key": b"small", "headers": [("trace", b"x" * 10_000)] * 30},
        {"key": b"small", "headers": [("round", b"12345678")] * 1100},
        {"key": b"k" * 70_000, "headers": [("one", b"1")]},
    ]
    reports = client.send(topic, records, {"compression.type": codec})
    assert [report.error() for report in reports] == [None] * len(records)
    assert [{"key": one.key(), "headers": one.headers()} for one in client.read(topic)] == records


@pytest.mark.parametrize("group", ["", "--group readers"])
def test_consume_survives_a_stored_record_with_millions_of_headers(
    tmp_path: Path, group: str
) -> None:
    require("prlimit")
    with odd_logs.from_archive(tmp_path) as broker:

        def consume(options: str) -> subprocess.CompletedProcess[str]:
            # Decoded, the headers would take 500 MB.
            capped = ["prlimit", f"--data={400 << 20}", str(binary("highwater"))]
            words = f"--brokers {broker.grpc} consume headers -e {options}".split()
            return attempt(*capped, *words)

        refused = consume(f"{group} --format csv")
        assert refused.returncode == 1, refused.stderr
        assert f"it has {odd_logs.HEADER_COUNT} headers" in refused.stderr
        assert "before" in refused.stdout
        printed = consume(group)
        assert printed.returncode == 0, printed.stderr
        # A group may have committed the first record, but not the one that it could not print.
        assert printed.stdout.removeprefix("before\n") == "many\nafter\n"
