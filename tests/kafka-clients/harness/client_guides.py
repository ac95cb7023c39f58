"""Plays a guide for a Kafka client, with the programs that it shows."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.pages import Step, Terminal, steps

INSTALLATION_TIMEOUT_S = 400
# A program's first line is a comment with the name of its file.
PROGRAM = re.compile(r"(?ms)^```(?:python|java)\n((?:#|//) (\S+)\n.*?)^```$")
# `play` leaves these out: the clients are installed before it, by `setup` or by `install`.
INSTALLATION = re.compile(r"(?ms)^```(?:xml\n|sh\n(?:pip|mvn) ).*?^```$")


def steps_with_programs(page: str) -> Iterator[Step]:
    # The shell saves the programs, so that they get the test's ports.
    saving = r"```sh\ncat > \2 <<'END'\n\1END\n```"
    return steps(PROGRAM.sub(saving, INSTALLATION.sub("", page)))


def play(page: str, folder: Path, preparation: str = "") -> None:
    played = list(steps_with_programs(page))
    assert len(played) > 2, "the search for commands is broken"
    with Terminal(folder) as terminal:
        terminal.play(Step(preparation))
        for step in played:
            terminal.play(step)
        assert terminal.enter("kill %1; wait; jobs -r") == ""


def install(script: str, folder: Path) -> str:
    """Runs commands that download, with the user's own settings for registries. Returns stdout."""
    return subprocess.run(
        ["bash", "-eo", "pipefail", "-c", script],
        cwd=folder,
        stdout=subprocess.PIPE,
        text=True,
        timeout=INSTALLATION_TIMEOUT_S,
        check=True,
    ).stdout


def install_in_new_venv(python: object, script: str, folder: Path) -> Path:
    """Returns the folder with the programs of the virtual environment."""
    subprocess.run([str(python), "-m", "venv", folder / "venv"], check=True)
    install(f"source venv/bin/activate\n{script}", folder)
    return folder / "venv/bin"
