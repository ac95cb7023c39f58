"""Restores from a bucket: the guide, and what Kafka's clients find afterwards."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import Message, Producer

from harness.brokers import Highwater
from harness.pages import DOCS, Terminal, steps
from harness.processes import TIMEOUT_S, wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, values


def test_the_guide_to_backups_prints_what_it_shows_and_leaves_nothing(tmp_path: Path) -> None:
    # test_guides_cluster.py plays the rest, which needs more ports.
    page, _ = (DOCS / "run" / "backup.md").read_text().split("\n## Copy the data directories\n")
    played = list(steps(page))
    assert len(played) > 15, "the search for commands is broken"
    with Terminal(tmp_path) as terminal:
        for step in played:
            terminal.play(step)
        assert terminal.enter("jobs -r; ls") == "screen\n"


def test_transactions_rights_and_schemas_come_back(tmp_path: Path) -> None:
    for name in ("bucket", "old", "new"):
        (tmp_path / name).mkdir()
    settings = {"remote.url": tmp_path / "bucket", "remote.check_ms": 20}
    lists = ("user list", "rules", "quota list", "schema show t-value")
    with Highwater(tmp_path / "old", settings=settings) as old:
        old.cli("topic create t")
        Client(old.bootstrap).transact("t", ["first", "aborted", "second"])
        old.cli("user create billing")
        old.cli("grant billing read topic t")
        old.cli("quota set billing --produce 10MiB/s")
        old.cli("schema add t-value -", '{"type": "record", "name": "R", "fields": []}')
        shown = [old.cli_json(it) for it in lists]
        old.cli("remote backup")
    with Highwater(tmp_path / "new", settings=settings) as new:
        new.cli("remote restore --yes")
        assert all(shown)
        assert [new.cli_json(it) for it in lists] == shown
        client = Client(new.bootstrap)
        client.transact("t", ["third", "aborted", "fourth"])
        assert values(client.read("t")) == ["first", "second", "third", "fourth"]


@pytest.mark.parametrize("protocol", ["eager", "kip-848"])
def test_running_clients_wait_for_the_restore_and_skip_nothing(
    tmp_path: Path, protocol: str
) -> None:
    (tmp_path / "bucket").mkdir()
    settings = {
        "remote.url": tmp_path / "bucket",
        "remote.check_ms": 20,
        "server.kafka.auto_create_topics": "true",
    }
    reports: list[Message] = []

    def send(text: str) -> None:
        producer.produce("t", text, on_delivery=lambda _, report: reports.append(report))

    with Highwater(tmp_path, settings=settings) as broker:
        broker.cli("topic create t")
        client = Client(broker.bootstrap, {"topic.metadata.refresh.interval.ms": 500})
        producer = Producer({**client.settings, "enable.idempotence": True})
        broker.cli("group seek g --to start --topics t")
        send("kept")
        assert producer.flush(TIMEOUT_S) == 0
        broker.cli("remote backup")
        # The clients learn of leader epochs that the point does not have.
        for _ in range(3):
            broker.kill(1)
            broker.start(1)
            broker.cli("consume t -e")
        latest = {**GROUP_PROTOCOLS[protocol], "auto.offset.reset": "latest"}
        with Member(client, "g", "t", latest) as member:
            send("lost")
            member.wait_for_records(2)
            broker.kill(1)
            shutil.rmtree(tmp_path / "data-1")
            broker.start(1)
            send("waiting")
            refusal = 'reason="COORDINATOR_NOT_AVAILABLE"'
            wait_for("a refused client", lambda: refusal in broker.get(1, "/metrics")[1])
            broker.cli("remote restore --yes")
            broker.cli("produce t", "new\n")
            assert producer.flush(TIMEOUT_S) == 0
            assert [report.error() for report in reports] == [None] * 3
            wait_for("the new records", lambda: {"waiting", "new"} <= set(values(member.records)))
        assert sorted(values(client.read("t"))) == ["kept", "new", "waiting"]


def test_a_restore_does_not_choose_between_two_clusters(tmp_path: Path) -> None:
    (tmp_path / "bucket").mkdir()
    settings = {"remote.url": tmp_path / "bucket", "remote.check_ms": 20}
    clusters = []
    with Highwater(tmp_path, settings=settings) as broker:
        for command in ("topic create t", "remote restore --yes"):
            broker.cli(command)
            clusters.append(broker.cli_json("remote backup")["cluster_id"])
            broker.kill(1)
            shutil.rmtree(tmp_path / "data-1")
            broker.start(1)
        refused = broker.attempt("remote restore --yes")
        assert refused.returncode == 1
        assert all(f"--cluster {cluster}" in refused.stderr for cluster in clusters)
        assert broker.cli(f"remote restore --cluster {clusters[1]} --yes") == "restored 1 topic\n"
