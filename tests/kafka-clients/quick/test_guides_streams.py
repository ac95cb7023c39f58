"""Plays the guides to stream processing, with the examples that `cargo test` has built."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.brokers import Highwater, binary
from harness.pages import DOCS, Step, Terminal
from harness.processes import require, wait_for

EXAMPLES = "build/streams-examples.md"


def scripts(page: str) -> list[str]:
    """The `sh` blocks without their comments, and with the built examples in place of cargo."""

    def built(found: re.Match[str]) -> str:
        program = str(binary(f"examples/{found[1]}"))
        require(program)
        return program

    blocks = re.findall(r"(?ms)^```sh\n(.*?)^```$", page)
    blocks = [re.sub(r" +#.*", "", block) for block in blocks]
    return [re.sub(r"cargo run --example (\w+)(?: --(?= ))?", built, block) for block in blocks]


def commands(page: str) -> list[str]:
    return "".join(scripts(page)).splitlines()


def guide(name: str) -> str:
    return (DOCS / name).read_text()


def section(title: str) -> str:
    (found,) = (text for text in guide(EXAMPLES).split("\n## ") if text.startswith(title))
    return found


@contextmanager
def beside_a_broker(folder: Path) -> Iterator[Terminal]:
    with Highwater(folder) as broker, Terminal(folder) as terminal:
        terminal.enter(f"export HIGHWATER_BROKERS={broker.grpc} XDG_CACHE_HOME=$PWD LC_ALL=C")
        yield terminal


def succeed(terminal: Terminal, *lines: str) -> None:
    for line in lines:
        printed = terminal.enter(f"{line}; echo status $?")
        assert printed.endswith("status 0\n"), f"$ {line}\n{printed}"


def test_the_first_program_is_run_inspected_saved_and_restored(tmp_path: Path) -> None:
    create, produce, program, consume = commands(guide("build/streams.md"))
    with beside_a_broker(tmp_path) as terminal:
        succeed(terminal, create, produce)
        terminal.enter(f"{program} & app=$!")
        list_topics = "highwater topic list"
        wait_for("the output", lambda: "word-counts" in terminal.enter(list_topics).split())
        terminal.play(Step(f"{consume} &", "...be 2..."))
        terminal.enter("kill $!; wait $!")
        succeed(terminal, *commands(guide("run/streams-operations.md")))
        succeed(terminal, "kill $app; wait $app")
        succeed(terminal, *commands(guide("run/streams-upgrades.md")))


@pytest.mark.parametrize("title", ["Fraud", "Sensors", "Logs", "Recommendations"])
def test_an_example_prints_what_the_page_shows(title: str, tmp_path: Path) -> None:
    feed, process, consume = commands(section(title))
    (shown,) = re.findall(r"(?ms)^```text\n(.*?)^```$", section(title))
    with beside_a_broker(tmp_path) as terminal:
        succeed(terminal, feed, process)
        assert terminal.enter(consume) == shown


def test_the_dashboard_starts_and_gets_more_views(tmp_path: Path) -> None:
    feed, serve, produce = commands(section("Dashboard"))
    with beside_a_broker(tmp_path) as terminal:
        succeed(terminal, feed)
        terminal.play(Step(f"{serve} &", "open http://..."))
        succeed(terminal, produce)
