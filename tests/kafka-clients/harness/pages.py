"""Plays a page of the manual in one shell, and compares the output with the page.

An `sh` block is a command that prints nothing. In a `console` block, commands begin with `$ `, and
`...` in their output stands for any text. A `toml` block is only shown, and
`tests/tests/samples.rs` checks the `rust` blocks.
"""

import os
import re
import signal
import subprocess
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from harness.brokers import SMALL_FILES
from harness.processes import (
    ENVIRONMENT,
    SOURCES,
    free_address,
    free_port_prefix,
    wait_for,
)

DOCS = SOURCES.parents[1] / "docs"
SETTINGS = {
    **SMALL_FILES,
    # A busy machine must not cause elections.
    "cluster.missed_heartbeats": 20,
    "cluster.stall_timeout_ms": 60_000,
}
# Commands that show a state on its way. A reader would run them again, too.
LOOKS = re.compile(r"highwater \w+ (describe|health|brokers)")
# What differs from run to run, with what is left of it on both sides.
VARYING = {
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UUID",
    r'"timestamp":\d+': "TIMESTAMP",
    r"[\d.]+ (B|[KMGT]iB)\b": "SIZE",
    r"(?m)^ready 127\.0\.0\.1:751\d$": "ready BROKER",
    # Who has won an election, and in which epoch.
    r"(?m)(?<=SIZE )(leader|voter)$": "CONTROLLER",
    r"(?m)^(\d) [23] \d+ (?=\d,\d,\d )": r"\1 LEADER EPOCH ",
}
# What the shell says of a killed job, and what a command says while it waits for a broker.
NOISE = re.compile(r"(?m)^(bash: line \d+: +\d+ Killed|(.*; )?waiting |continuing after ).*\n")


@dataclass
class Step:
    command: str
    output: str = ""


def steps(page: str) -> Iterator[Step]:
    for kind, block in re.findall(r"(?ms)^```(\w*)\n(.*?)^```$", page):
        if kind == "console":
            for step in re.split(r"(?m)^\$ ", block)[1:]:
                yield Step(*step.split("\n", 1))
        elif kind not in ("toml", "rust"):
            assert kind == "sh", f"this block would not be played:\n{block}"
            if not block.startswith("cargo build"):
                yield Step(block)


def blocks(page: str, kind: str) -> list[str]:
    """The contents of the page's blocks of one kind, also of those in lists."""
    found: list[str] = re.findall(rf"(?ms)^ *```{kind}\n(.*?)^ *```$", page)
    assert found, f"the page has no block of {kind}"
    return [textwrap.dedent(block) for block in found]


def examples(page: str) -> list[Step]:
    """The commands of the page's `console` blocks."""
    return list(steps("".join(f"```console\n{block}```\n" for block in blocks(page, "console"))))


def sample(guide: str, part: str) -> str:
    """The only block of a guide that contains this text."""
    page = (DOCS / guide).read_text()
    (found,) = (block for block in blocks(page, r"[\w,]*") if part in block)
    return found


def steady(output: str) -> str:
    lines = (" ".join(line.split()) for line in NOISE.sub("", output).splitlines())
    text = "\n".join(line for line in lines if line)
    for pattern, replacement in VARYING.items():
        text = re.sub(pattern, replacement, text)
    return text


def matches(shown: str, printed: str) -> bool:
    parts = [re.escape(part) for part in steady(shown).split("...")]
    return re.fullmatch(".*".join(parts), steady(printed), re.DOTALL) is not None


class Ports:
    """Free ports in place of those that the page names or takes by default."""

    def __init__(self) -> None:
        self.grpc, self._http, kafka = free_address(), free_address(), free_address()
        web = free_address()
        prefix = free_port_prefix([tens + broker for tens in (10, 20, 30) for broker in (1, 2, 3)])
        self._addresses = {
            "127.0.0.1:7410": self.grpc,
            "127.0.0.1:7412": self._http,
            "127.0.0.1:8081": web,
            "127.0.0.1:9092": kafka,
            "127.0.0.1:75": f"127.0.0.1:{prefix}",
        }
        self._dev = f"--listen {self.grpc} --http-listen {self._http} --kafka-listen {kafka}"
        self._dev += f" --web-listen {web}"

    def in_command(self, command: str) -> str:
        for shown, free in self._addresses.items():
            command = command.replace(shown, free)
        return command.replace("highwater dev", f"highwater dev {self._dev}")

    def as_on_the_page(self, output: str) -> str:
        output = output.replace(f" --brokers {self.grpc}", "")
        for shown, free in self._addresses.items():
            output = output.replace(free, shown)
        return output


class Terminal:
    """A shell in `folder`. Leaving `with` kills it and its jobs."""

    def __init__(self, folder: Path) -> None:
        self._ports = Ports()
        self._prompt = folder / "prompt"
        settings = {
            f"HIGHWATER_{key.upper().replace('.', '_')}": str(value)
            for key, value in SETTINGS.items()
        }
        with (folder / "screen").open("ab") as screen:
            self._shell = subprocess.Popen(
                ["bash"],
                cwd=folder,
                stdin=subprocess.PIPE,
                stdout=screen,
                stderr=screen,
                start_new_session=True,
                env={
                    **ENVIRONMENT,
                    **settings,
                    "PATH": f"{os.environ['BINARIES']}:{os.environ['PATH']}",
                    "HIGHWATER_BROKERS": self._ports.grpc,
                },
            )
        self._screen = (folder / "screen").open()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()
        self._screen.close()

    def play(self, step: Step) -> None:
        printed = self.enter(step.command)

        def is_as_shown() -> bool:
            nonlocal printed
            if matches(step.output, printed):
                return True
            if LOOKS.match(step.command):
                printed = self.enter(step.command)
            else:
                # Jobs in the background print after the prompt has returned.
                printed += self._read()
            return False

        try:
            wait_for("the output that the page shows", is_as_shown)
        finally:
            print(f"$ {step.command}\n{printed}")

    def enter(self, command: str) -> str:
        """Returns what is printed until the prompt returns."""
        assert self._shell.stdin
        self._prompt.unlink(missing_ok=True)
        self._shell.stdin.write(f"{self._ports.in_command(command)}\n> prompt\n".encode())
        self._shell.stdin.flush()
        wait_for(f"the end of {command}", self._prompt.exists)
        return self._read()

    def _read(self) -> str:
        return self._ports.as_on_the_page(self._screen.read())
