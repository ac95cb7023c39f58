"""Damages and repairs the data directory of a stopped broker, and reads what is left."""

import shutil
from collections.abc import Callable
from pathlib import Path

from harness.brokers import Highwater, binary
from harness.processes import TIMEOUT_S, attempt, require, run


def committed(broker: Highwater, topic: str = "t") -> list[str]:
    require("kcat")
    return run("kcat", "-b", broker.bootstrap, "-m", TIMEOUT_S, "-C", "-e", "-t", topic).split()


def repair(folder: Path, *more: str) -> str:
    arguments = ["repair", "--data-dir", folder / "data-1", "--accept-loss", "--yes", *more]
    return run(binary("highwater-broker"), *arguments)


def damage(folder: Path, content: bytes, place: Callable[[bytes], slice] | None = None) -> str:
    """Overwrites a part of broker 1's segment that holds `content`. Returns the id of its log."""
    # Opening the directory moves the entries out of the journal.
    repair(folder)
    return overwrite(folder, content, place)


def overwrite(folder: Path, content: bytes, place: Callable[[bytes], slice] | None = None) -> str:
    [segment] = [it for it in folder.glob("data-1/**/*.segment") if content in it.read_bytes()]
    data = segment.read_bytes()
    part = place(data) if place else slice(data.index(content), data.index(content) + 1)
    segment.write_bytes(data[: part.start] + b"!" * len(data[part]) + data[part.stop :])
    return segment.parent.name.split("-")[-1]


def segment_with(data: Path, content: bytes) -> Path:
    [segment] = [it for it in data.glob("topics/**/*.segment") if content in it.read_bytes()]
    return segment


def lose_last_checkpoint(data: Path) -> None:
    """The one that ends a move to a single replica."""
    max(data.glob("checkpoint/*.checkpoint")).write_bytes(b"!")


def zero_from(file: Path, content: bytes) -> None:
    whole = file.read_bytes()
    file.write_bytes(whole.partition(content)[0].ljust(len(whole), b"\0"))


def zero_journal_from(data: Path, content: bytes) -> None:
    for file in (data / "journal").iterdir():
        zero_from(file, content)


def is_stored(data: Path, content: bytes) -> bool:
    return any(content in file.read_bytes() for file in (data / "journal").iterdir())


def are_zeros_noticed(data: Path, content: bytes) -> bool:
    """Tries them on a copy of the directory."""
    copy = data.with_name("copy")
    shutil.rmtree(copy, ignore_errors=True)
    if attempt("cp", "-r", "--sparse=always", data, copy).returncode != 0:
        return False
    zero_journal_from(copy, content)
    shown = attempt(binary("highwater-broker"), "inspect", "--data-dir", copy)
    return "result: corrupt" in shown.stdout
