"""Records that only the bucket has: the guide, and what Kafka's clients read."""

from contextlib import closing
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.java import tool
from harness.pages import DOCS, Terminal, steps
from harness.processes import TIMEOUT_S, wait_for
from harness.rdkafka import Client, values


def test_the_guide_to_object_storage_prints_what_it_shows_and_leaves_nothing(
    tmp_path: Path,
) -> None:
    played = list(steps((DOCS / "run" / "object-storage.md").read_text()))
    assert len(played) > 10, "the search for commands is broken"
    with Terminal(tmp_path) as terminal:
        for step in played:
            terminal.play(step)
        assert terminal.enter("jobs -r; ls") == "screen\n"


def test_clients_read_evicted_transactions_at_both_isolation_levels(tmp_path: Path) -> None:
    (tmp_path / "bucket").mkdir()
    settings = {"remote.url": tmp_path / "bucket", "remote.check_ms": 20}
    with Highwater(tmp_path, settings=settings) as broker:
        broker.cli("topic create t -c local.retention.ms=0")
        client = Client(broker.bootstrap)
        client.transact("t", ["first", "aborted", "second"])

        def is_evicted() -> bool:
            partition = broker.cli_json("topic describe t")[0]["partitions"][0]
            return bool(partition.get("remote", {}).get("local_start_offset") == 4)

        wait_for("the eviction", is_evicted)
        assert values(client.read("t")) == ["first", "second"]
        uncommitted = client.read("t", {"isolation.level": "read_uncommitted"})
        assert values(uncommitted) == ["first", "aborted", "second"]
        assert broker.cli("consume t -o start -e").split() == ["first", "second"]
        arguments = (
            "--topic t --partition 0 --offset 0 --max-messages 2 --isolation-level read_committed"
        )
        read = tool("consumer.ConsoleConsumer", broker.bootstrap, arguments)
        assert read.split()[:2] == ["first", "second"]


def test_a_consumer_at_the_end_outlasts_its_leader_while_the_bucket_is_gone(tmp_path: Path) -> None:
    (tmp_path / "bucket").mkdir()
    settings = {"remote.url": tmp_path / "bucket", "remote.check_ms": 20}
    with Highwater(tmp_path, 3, settings) as brokers:
        brokers.cli("topic create t -p 1 -r 3 -c local.retention.ms=0")

        def partition() -> Any:
            return brokers.cli_json("topic describe t")[0]["partitions"][0]

        with closing(Client(brokers.bootstrap).consumer("tail")) as consumer:
            consumer.subscribe(["t"])

            def follow(text: str) -> None:
                brokers.cli("produce t", text)
                message = consumer.poll(TIMEOUT_S)
                assert message is not None
                assert values([message]) == [text]

            follow("evicted")
            wait_for("eviction", lambda: partition().get("remote", {}).get("local_start_offset"))
            leader = wait_for("a leader", lambda: partition()["leader"])
            (tmp_path / "bucket").rename(tmp_path / "gone")
            brokers.kill(leader)
            follow("tail")
