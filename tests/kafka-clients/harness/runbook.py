"""Takes the commands of the runbook's procedures from the page, and runs them."""

import re
import shlex
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess
from typing import Self

from harness.brokers import Highwater, binary
from harness.pages import DOCS, matches, steps
from harness.processes import attempt, wait_for

PAGE = (DOCS / "run" / "runbook.md").read_text()
PLACEHOLDER = re.compile(r"\b[A-Z]{3,}\b")
# These ask for confirmation, which the page tells a script to give with `--yes`.
ASKS = re.compile(r"--accept-loss|--follow|cluster recover(?!.*--dry-run)")


def procedures() -> dict[str, dict[int, list[str]]]:
    """The commands of each numbered step, by the heading of its procedure."""
    found = {}
    for heading, text in re.findall(r"(?ms)^##+ ([^\n]*)\n(.*?)(?=^##|\Z)", PAGE):
        commands = {}
        for number, step in re.findall(r"(?m)^(\d+)\. (.*\n(?: .*\n)*)", text):
            blocks = re.findall(r"(?s)```sh\n(.*?)\n *```", step)
            commands[int(number)] = [line.strip() for it in blocks for line in it.splitlines()]
        if commands:
            found[heading] = commands
    return found


def play_example(cluster: Highwater, command: str) -> None:
    """Waits until `command` prints what the page's example of it shows."""
    [example] = [it for it in steps(PAGE) if it.command == f"highwater {command}"]

    def is_as_shown() -> bool:
        result = cluster.attempt(command)
        printed = (result.stderr + result.stdout).replace(
            cluster.address("client", 2), "127.0.0.1:7512"
        )
        print(printed)
        return matches(example.output, printed)

    wait_for("the output that the page shows", is_as_shown)


class Procedure:
    """One procedure. Leaving `with` fails unless each of its commands was run."""

    def __init__(self, heading: str, cluster: Highwater, **values: object) -> None:
        """`values` replace the placeholders in all steps, such as `topic="t"` for TOPIC."""
        self._steps = procedures()[heading]
        self._cluster = cluster
        self._values = values
        self._unplayed = {number for number, commands in self._steps.items() if commands}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        assert failure or not self._unplayed, f"the steps {self._unplayed} were not played"

    def run(self, step: int, status: int = 0, **values: object) -> str:
        """Runs the commands of a step, which must exit with `status`. Returns all their output."""
        output = ""
        for command in self._commands(step):
            result = wait_for(command, partial(self._attempt_if_recovered, command, values))
            assert result.returncode == status, result
            output += result.stdout + result.stderr
        return output

    def watch(self, step: int, pattern: str, **values: object) -> str:
        """Repeats a step that changes nothing until its output matches. Returns the match."""
        [command] = self._commands(step)

        def find() -> re.Match[str] | None:
            result = self._attempt(command, values)
            return re.search(pattern, result.stdout + result.stderr)

        return wait_for(f"{pattern} from {command}", find)[0]

    def _attempt_if_recovered(
        self, command: str, values: dict[str, object]
    ) -> CompletedProcess[str] | None:
        """A recovery is complete only a moment after its command has returned."""
        result = self._attempt(command, values)
        return None if "is not complete: try again" in result.stderr else result

    def _commands(self, step: int) -> list[str]:
        assert self._steps[step], f"step {step} has no command"
        self._unplayed.discard(step)
        return self._steps[step]

    def _attempt(self, command: str, values: dict[str, object]) -> CompletedProcess[str]:
        known = self._values | values
        filled = PLACEHOLDER.sub(lambda name: shlex.quote(str(known[name[0].lower()])), command)
        filled, _, file = filled.partition(" > ")
        program, *arguments = shlex.split(filled)
        if program == "highwater" and "--brokers" not in arguments:
            arguments += ["--brokers", self._cluster.grpc]
        if ASKS.search(command):
            arguments.append("--yes")
        result = attempt(binary(program), *arguments)
        print(f"$ {filled}\n{result.stderr}{result.stdout}")
        if file:
            Path(*shlex.split(file)).write_text(result.stdout)
        return result
