"""Plays the guides to finding and copying records, and checks what the references say of both."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.brokers import Highwater
from harness.pages import DOCS, Step, Terminal, blocks, steps
from harness.processes import require

ORDER = {
    "key": "ada",
    "timestamp": "2026-01-01T10:00:00Z",
    "headers": {"trace": "17"},
    "value": {
        "id": 7,
        "region": "EU",
        "total": 120,
        "customer": {"id": 42, "country": "IT", "email": "ada@example.org"},
    },
}


@contextmanager
def beside_a_broker(folder: Path) -> Iterator[tuple[Highwater, Terminal]]:
    with Highwater(folder) as broker, Terminal(folder) as terminal:
        terminal.enter(f"export HIGHWATER_BROKERS={broker.grpc}")
        yield broker, terminal


def play(page: str, folder: Path) -> None:
    played = list(steps((DOCS / page).read_text()))
    assert len(played) > 5, "the search for commands is broken"
    with beside_a_broker(folder) as (_, terminal):
        for step in played:
            terminal.play(step)


def test_the_guide_to_finding_records(tmp_path: Path) -> None:
    play("build/find.md", tmp_path)


def test_the_guide_to_copying_records(tmp_path: Path) -> None:
    require("openssl")
    play("build/copy.md", tmp_path)


def test_the_examples_of_the_reference(tmp_path: Path) -> None:
    page = (DOCS / "reference" / "filters.md").read_text()
    (condition,) = blocks(page, "sql")
    lists = re.findall(r"(?m)^\| `([^`]+)` \| `(\{[^`]+\})`", page)
    assert len(lists) > 3, "the search for select lists is broken"
    with beside_a_broker(tmp_path) as (broker, terminal):
        broker.cli("topic create orders")
        broker.cli("produce orders --format json", json.dumps(ORDER))
        for number, (items, value) in enumerate(lists):
            broker.cli(f"topic create copy-{number}")
            options = shlex.join(["--where", condition.strip(), "--select", items])
            copy = f"highwater copy orders copy-{number} -e {options}"
            terminal.play(Step(copy, "1 record read, 1 copied"))
            assert broker.cli(f"consume copy-{number} -e") == f"{value}\n"


def test_the_documented_permissions_are_enough_for_a_copy(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.touch(mode=0o600)
    password.write_text("a long password")
    with Highwater(tmp_path) as broker:
        broker.cli("topic create S D T")
        broker.cli("produce S", '{"id":1}\nnot JSON\n')
        broker.cli(f"user create ada --new-password-file {password}")
        for permission in (
            "read topic S",
            "write,describe-configs topic D",
            "read group copy.S.D",
            "write topic T",
        ):
            broker.cli(f"grant ada {permission}")
        broker.stop(1)

    with Highwater(tmp_path, settings={"auth.methods": "scram"}) as broker:
        login = f"--user ada --password-file {password}"
        copy = broker.attempt(f"copy S D --where id=1 --dead-letter T -e {login}")
        assert copy.returncode == 0, copy.stderr
        assert "2 records read, 1 copied, 1 dead letter" in copy.stderr
