"""Restores from a bucket: the guide, and what Kafka's clients find afterwards."""

from pathlib import Path

from harness.brokers import Highwater
from harness.pages import DOCS, Terminal, steps
from harness.rdkafka import Client, values


def test_the_guide_to_backups_prints_what_it_shows_and_leaves_nothing(tmp_path: Path) -> None:
    played = list(steps((DOCS / "run" / "backup.md").read_text()))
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
        cluster = old.cli_json("remote backup")["cluster_id"]
    with Highwater(tmp_path / "new", settings=settings) as new:
        new.cli(f"remote restore --cluster {cluster} --yes")
        assert all(shown)
        assert [new.cli_json(it) for it in lists] == shown
        client = Client(new.bootstrap)
        client.transact("t", ["third", "aborted", "fourth"])
        assert values(client.read("t")) == ["first", "second", "third", "fourth"]
