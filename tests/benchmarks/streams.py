"""Measures asynchronous calls, the delay, a restore or a takeover of highwater-streams.

See docs/reference/benchmarks.md.
"""

import sys
import tempfile
from pathlib import Path

from benchmarks.nexmark import SETTINGS, example
from harness.brokers import Highwater
from harness.processes import INSTALLED


def measure(figure: str, events: int, standbys: int) -> str:
    with (
        tempfile.TemporaryDirectory(dir=INSTALLED) as scratch,
        Highwater(Path(scratch), settings=SETTINGS) as broker,
    ):
        return example(broker, Path(scratch), f"--{figure}", events=events, standbys=standbys)


def main(figure: str, runs: int, events: int) -> None:
    for _ in range(runs):
        for standbys in (0, 1) if figure == "takeover" else (0,):
            print(measure(figure, events, standbys), end="", flush=True)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
