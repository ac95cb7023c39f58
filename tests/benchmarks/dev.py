"""A `highwater dev` with its default settings, and `highwater bench` against it."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.processes import INSTALLED, Process, free_address, run

RECYCLING = "--retention-bytes 268435456 --segment-bytes 67108864"


@dataclass
class Dev:
    program: Path
    address: str
    pid: int

    def bench(self, arguments: str) -> str:
        words = f"--brokers {self.address} bench {arguments} --broker-pid {self.pid} --format json"
        return run(self.program, *words.split(), timeout_s=3600)


@contextmanager
def scratch() -> Iterator[Path]:
    """A folder on a disk that has nothing left to write."""
    os.sync()
    with tempfile.TemporaryDirectory(dir=INSTALLED) as folder:
        yield Path(folder)


@contextmanager
def dev(program: Path) -> Iterator[Dev]:
    address = free_address()
    with scratch() as folder:
        arguments = ["dev", "--data-dir", folder / "data", "--listen", address]
        with Process(folder / "dev.log", program, *arguments) as process:
            process.wait_for_output("ready 127.0.0.1:")
            yield Dev(program, address, process.pid)
