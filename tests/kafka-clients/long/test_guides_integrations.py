"""Plays the guides to Quix Streams, PostgreSQL and Flink SQL.

A block whose first line is a comment with a file name is saved as that file.
"""

import re
import shlex
from pathlib import Path

import pytest

from harness import processes
from harness.client_guides import install_in_new_venv
from harness.java import java
from harness.pages import DOCS, Step, Terminal, matches, sample, steps
from harness.postgres import postgres
from harness.processes import INSTALLED, free_address, require, wait_for

BLOCK = re.compile(r"(?ms)^```\w*\n(.*?)^```$")
FILE = re.compile(r"(?s)(?:#|--) (\w+\.\w+)\n(.*)")
# A sink applies changes a moment later. A reader would run the query again, too.
QUERY = "psql reports -c 'select"


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """One command waits for the whole start of an engine, which takes minutes on a busy machine."""
    monkeypatch.setattr(processes, "TIMEOUT_S", 400)


def guide(name: str) -> str:
    return (DOCS / "build" / name).read_text()


def play(page: str, folder: Path, programs: dict[str, list[str]]) -> None:
    """`programs` has the command lines that stand in for programs which the reader installs."""
    with Terminal(folder) as terminal:
        for name, command in programs.items():
            terminal.enter(f'{name}() {{ {shlex.join(command)} "$@"; }}')
        try:
            for block in BLOCK.finditer(page):
                if file := FILE.match(block[1]):
                    # Through the terminal, which replaces the ports.
                    terminal.enter(f"cat > {file[1]} << 'END'\n{file[2]}END")
                    continue
                for step in steps(block[0]):
                    if step.command.startswith(QUERY):
                        repeat_until_shown(terminal, step)
                    elif not step.command.startswith("pip install"):
                        terminal.play(step)
        finally:
            for log in folder.glob("*.log"):
                print(f"The end of {log}:\n{log.read_text()[-5000:]}")


def repeat_until_shown(terminal: Terminal, step: Step) -> None:
    wait_for(step.output, lambda: matches(step.output, terminal.enter(step.command)))


def test_quix_counts_views_per_minute(tmp_path: Path) -> None:
    python = str(INSTALLED / "quix/bin/python")
    require(python)
    programs = install_in_new_venv(python, sample("build/quix.md", "pip install"), tmp_path)
    play(guide("quix.md"), tmp_path, {"python": [str(programs / "python")]})


def test_debezium_copies_a_table_through_a_topic(tmp_path: Path) -> None:
    require("psql", "jq")
    worker = java("org.apache.kafka.connect.cli.ConnectStandalone")
    (tmp_path / "plugins").symlink_to(INSTALLED / "debezium")
    with postgres(tmp_path) as database:
        ports = {"5432": database.port, "127.0.0.1:8083": free_address()}
        page = re.sub("|".join(ports), lambda shown: ports[shown[0]], guide("postgresql.md"))
        play(page, tmp_path, {"connect-standalone.sh": worker})


def test_flink_sql_sums_orders_with_the_registry(tmp_path: Path) -> None:
    client = java("org.apache.flink.table.client.SqlClient", "flink")
    # As in the configuration that comes with Flink.
    listeners = ("jobmanager.bind-host", "taskmanager.bind-host", "rest.bind-address")
    (tmp_path / "config.yaml").write_text("".join(f"{key}: localhost\n" for key in listeners))
    # The client keeps a history, and a killed job leaves its temporary files.
    folders = f"JDK_JAVA_OPTIONS=-Duser.home={tmp_path} -Djava.io.tmpdir={tmp_path}"
    command = ["env", f"FLINK_CONF_DIR={tmp_path}", folders, *client]
    play(guide("flink-sql.md"), tmp_path, {"sql-client.sh": command})
