"""Measured figures, and how tables show them."""

import os
import statistics
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

# A run in which the host withholds more cores than this measures the host.
BUSY_HOST_CORES = 0.2


def stolen_seconds() -> float:
    """The CPU time that the host has withheld from this virtual machine."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


class Withheld:
    """Counts what the host withholds, from the moment it is made."""

    def __init__(self) -> None:
        self._began, self._stolen = time.monotonic(), stolen_seconds()

    def cores(self) -> float:
        return (stolen_seconds() - self._stolen) / (time.monotonic() - self._began)


def number(value: float) -> str:
    decimals = 0 if abs(value) >= 99.95 else 1 if abs(value) >= 9.995 else 2
    return f"{value:,.{decimals}f}"


def median(values: Sequence[float]) -> str:
    return number(statistics.median(values))


def spread(values: Sequence[float]) -> str:
    if len(values) < 2:
        return "".join(map(number, values))
    return f"{median(values)} ({number(min(values))}-{number(max(values))})"


def withheld_cell(cores: Sequence[float]) -> str:
    """The median of the runs, and a mark if the host was busy in any."""
    share = f"{100 * statistics.median(cores):.0f} %"
    busy = sum(one > BUSY_HOST_CORES for one in cores)
    return f"{share}, **busy in {busy} of {len(cores)}**" if busy else share


@dataclass
class Figure:
    """A value for each run, alone or in pairs with those of another side."""

    name: str
    ours: list[float]
    theirs: list[float] = field(default_factory=list)
    # In cores: for each run, or one value for runs that are not timed apart.
    withheld: list[float] = field(kw_only=True)

    def ratios(self) -> list[float]:
        if not self.theirs:
            return []
        return [one / other for one, other in zip(self.ours, self.theirs, strict=True)]

    def cells(self) -> list[str]:
        spreads = map(spread, (self.ours, self.theirs, self.ratios()))
        return [self.name, *spreads, withheld_cell(self.withheld)]


def row(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def table(columns: Sequence[str], rows: Iterable[Iterable[str]]) -> str:
    return "\n".join([row(columns), "|---" * len(columns) + "|", *map(row, rows)])


def report(figures: Iterable[Figure]) -> None:
    for figure in figures:
        print(row(figure.cells()), flush=True)
