"""Plays the guides to topics, the console, HTTP, schemas and imports.

Also checks that the table of paths in docs/reference/http.md is current.
"""

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.pages import DOCS, Step, Terminal, blocks, examples
from harness.processes import free_address, require

RUNS_UNTIL_STOPPED = re.compile(r"--follow|/tail")


def play(terminal: Terminal, played: list[Step]) -> None:
    for step in played:
        if RUNS_UNTIL_STOPPED.search(step.command):
            terminal.play(Step(f"{step.command} &", f"{step.output.rstrip()}..."))
            terminal.enter("kill $!; wait $!")
        else:
            terminal.play(step)


@contextmanager
def beside_dev(folder: Path) -> Iterator[Terminal]:
    with Terminal(folder) as terminal:
        terminal.play(Step("highwater dev --ephemeral &", "ready ...consume greetings..."))
        yield terminal


def other_cluster(folder: Path, name: str, web: str = "") -> Highwater:
    (folder / name).mkdir()
    return Highwater(folder / name, settings={"server.web.address": web} if web else {})


def test_the_guide_to_topics(tmp_path: Path) -> None:
    page = (DOCS / "run" / "topics.md").read_text()
    (declaration,) = blocks(page, "yaml")
    (tmp_path / "cluster.yaml").write_text(declaration)
    with beside_dev(tmp_path) as terminal:
        play(terminal, examples(page))


def test_the_guides_to_the_console_and_to_http(tmp_path: Path) -> None:
    require("curl")
    with beside_dev(tmp_path) as terminal:
        for page in ("run/console.md", "build/http.md"):
            play(terminal, examples((DOCS / page).read_text()))


def test_the_guide_to_schemas(tmp_path: Path) -> None:
    """The registry that the guide fills is the source of the guide's import."""
    page = (DOCS / "build" / "schemas.md").read_text()
    usage, move = page.split("\n## Move from another registry\n")
    with beside_dev(tmp_path) as terminal, other_cluster(tmp_path, "target") as target:
        play(terminal, examples(usage))
        terminal.enter(f"export HIGHWATER_BROKERS={target.grpc}")
        play(terminal, examples(move.replace("registry:8081", "127.0.0.1:8081")))
        assert "READWRITE" in target.cli("schema config")


def test_the_guide_to_imports(tmp_path: Path) -> None:
    """The Kafka listener of a second cluster stands in for Kafka."""
    page = (DOCS / "run" / "import-export.md").read_text()
    with beside_dev(tmp_path) as terminal, other_cluster(tmp_path, "kafka") as kafka:
        kafka.cli("topic create payments")
        kafka.cli("produce payments", "".join(f"{number}\n" for number in range(1, 101)))
        kafka.cli("consume payments -g billing -o start -n 40")
        page = page.replace("kafka-1:9092", kafka.bootstrap)
        play(terminal, examples(page.replace("payments --follow", "payments --follow -i 100ms")))
        assert kafka.cli("consume payments -o 100 -e") == "101\n"
        assert "_mirror" not in terminal.enter("highwater topic list")


def test_the_failover_of_schemas(tmp_path: Path) -> None:
    east_web, west_web = free_address(), free_address()
    page = (DOCS / "run" / "standby.md").read_text().split("\n## Schemas\n")[1]
    page = page.replace("east:8081", east_web).replace("west:8081", west_web)
    follow, finish, *failback = re.findall(r"(?m)^highwater .*", blocks(page, "sh")[0])
    schema = '{"type": "record", "name": "R", "fields": []}'
    with (
        other_cluster(tmp_path, "east", east_web) as east,
        other_cluster(tmp_path, "west", west_web) as west,
        Terminal(tmp_path) as terminal,
    ):
        terminal.enter("unset HIGHWATER_BROKERS; export XDG_CONFIG_HOME=$PWD")
        terminal.enter(f"highwater profile create east --brokers {east.grpc}")
        terminal.enter(f"highwater profile create west --brokers {west.grpc}")
        east.cli("schema add before -", schema)
        terminal.play(Step(f"{follow} &", "...Ctrl-C copies..."))
        terminal.play(Step(f"{finish} && wait $!", "...the import is finished..."))
        west.cli("schema add after -", schema.replace("R", "S"))
        for command in failback:
            shown = "...Ctrl-C copies" if "--follow" in command else "...VERSIONS..."
            play(terminal, [Step(command, shown)])
        for subject in ("before", "after"):
            assert east.cli_json(f"schema show {subject}") == west.cli_json(
                f"schema show {subject}"
            )


def table_of_paths(api: dict[str, Any]) -> str:
    def resolved(item: dict[str, Any]) -> Any:
        if "$ref" not in item:
            return item
        *_, section, name = item["$ref"].split("/")
        return api["components"][section][name]

    rows = ["| request | command or purpose | parameters |", "|---|---|---|"]
    for path, methods in api["paths"].items():
        for method, operation in methods.items():
            parameters = map(resolved, operation.get("parameters", []))
            names = [it["name"] for it in parameters if it["in"] != "path"]
            if body := operation.get("requestBody"):
                names += resolved(body["content"]["application/json"]["schema"]).get(
                    "properties", {}
                )
            summary = re.sub(r"^highwater .*", r"`\g<0>`", operation["summary"])
            listed = ", ".join(f"`{name}`" for name in names)
            rows.append(f"| `{method.upper()} {path}` | {summary} | {listed} |")
    return "".join(f"{row}\n" for row in rows)


def test_the_table_of_paths_is_current() -> None:
    api = json.loads((DOCS.parent / "crates" / "web" / "openapi.json").read_text())
    page = DOCS / "reference" / "http.md"
    before, start, rest = page.read_text().partition("<!-- generated: paths -->\n")
    _, end, after = rest.partition("<!-- end -->\n")
    assert end, "the markers around the table are missing"
    current = before + start + table_of_paths(api) + end + after
    if "HIGHWATER_UPDATE_DOCS" in os.environ:
        page.write_text(current)
    assert page.read_text() == current, f"{page} is stale: run with HIGHWATER_UPDATE_DOCS=1"
