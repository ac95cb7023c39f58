"""Measures the figures of docs/reference/benchmarks.md, and writes them there."""

import argparse
import hashlib
import json
import os
import platform
import re
import sys
import time
import traceback
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from benchmarks.sections import SECTIONS, Blocks, Plan
from harness.brokers import binary
from harness.processes import INSTALLED, allow_many_connections, run

ROOT = INSTALLED.parents[1]
PAGE = "docs/reference/benchmarks.md"
RESULTS = ROOT / "target/benchmarks/page.json"
COMMAND = "tests/benchmarks/run page"
PROGRAMS = ("highwater", "highwater-broker", "nexmark", "group_figures")
# A block's name is that of its section, alone or before a hyphen.
BLOCK = re.compile(r"(<!-- measured: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)


def cpu_field(name: str) -> str:
    found = re.search(rf"(?mi)^{name}\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return found[1] if found else ""


def describe_host() -> str:
    processor = cpu_field("model name") or platform.machine()
    kind = "virtual cores" if "hypervisor" in cpu_field("flags") else "cores"
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    file_system = run("findmnt", "-n", "-o", "FSTYPE", "-T", INSTALLED).split()[-1]
    linux = ".".join(platform.release().split(".")[:2])
    cores = f"{len(os.sched_getaffinity(0))} {kind} ({processor})"
    return f"{cores}, {memory_gib:.0f} GiB of memory, {file_system} and Linux {linux}"


def identify() -> dict[str, str]:
    """What all figures of the page must have in common."""
    # Virtual machines of different speeds can have the same name and description.
    speed = round(float(cpu_field("bogomips") or 0), -2)
    identity = {"the host": f"{platform.node()}, {describe_host()}, {speed} BogoMIPS"}
    for name in PROGRAMS:
        if binary(name).exists():
            with binary(name).open("rb") as program:
                identity[f"the program {name}"] = hashlib.file_digest(program, "sha256").hexdigest()
    return identity


def commit() -> str:
    git = ("git", "-C", ROOT)
    changes = run(*git, "status", "--porcelain", "--", ".", f":!{PAGE}")
    return run(*git, "rev-parse", "--short=8", "HEAD").strip() + ("-dirty" if changes else "")


@dataclass
class Results:
    """All that was measured with one build on one host."""

    commit: str
    identity: dict[str, str]
    blocks: Blocks = field(default_factory=dict)

    @classmethod
    def open(cls, anew: bool) -> Self:
        identity = identify()
        if anew or not RESULTS.exists():
            return cls(commit(), identity)
        kept = cls(**json.loads(RESULTS.read_text()))
        for what, value in identity.items():
            if kept.identity.setdefault(what, value) != value:
                sys.exit(
                    f"Nothing was measured: {what} is not that of the results in {RESULTS}, and "
                    "the page must not mix them. --anew discards those results."
                )
        return kept

    def write(self) -> None:
        """Also empties the blocks that these results lack, which another build may have filled."""

        def filled(block: re.Match[str]) -> str:
            missing = f"Not measured: `{COMMAND} {block[2].partition('-')[0]}`."
            return f"{block[1]}\n{self.blocks.get(block[2], missing)}\n\n{block[3]}"

        RESULTS.parent.mkdir(exist_ok=True)
        RESULTS.write_text(json.dumps(asdict(self), indent=2))
        text = (ROOT / PAGE).read_text()
        (ROOT / PAGE).write_text(BLOCK.sub(filled, text))
        unplaced = set(self.blocks) - {block[2] for block in BLOCK.finditer(text)}
        assert not unplaced, f"the page has no block `<!-- measured: NAME -->` for {unplaced}"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(COMMAND, description=__doc__)
    parser.add_argument(
        "sections", nargs="*", metavar="SECTION", help=f"all by default: {', '.join(SECTIONS)}"
    )
    parser.add_argument(
        "--scale",
        type=float,
        default=1,
        help="multiplies pairs, runs and seconds; below 1 it also shortens warm-ups, for a trial",
    )
    parser.add_argument("--anew", action="store_true", help="discard the results that are kept")
    arguments = parser.parse_args()
    arguments.sections = arguments.sections or list(SECTIONS)
    if unknown := [name for name in arguments.sections if name not in SECTIONS]:
        parser.error(f"there is no section {unknown[0]}; choose from {', '.join(SECTIONS)}")
    if not arguments.scale > 0:
        parser.error("--scale must be above 0")
    for name in ("highwater", "highwater-broker"):
        if not binary(name).exists():
            parser.error(f"there is no program {binary(name)}: cargo build --release --bins")
    return arguments


def plan(arguments: argparse.Namespace, results: Results, section: str) -> Plan:
    words = [COMMAND, section]
    if arguments.scale != 1:
        words.append(f"--scale {arguments.scale:g}")
    return Plan(" ".join(words), arguments.scale, results.commit, describe_host())


def main() -> None:
    arguments = parse_arguments()
    results = Results.open(arguments.anew)
    allow_many_connections()
    # No figure goes on the page without its host.
    wanted = {*arguments.sections, *({"host"} - results.blocks.keys())}
    failed = []
    for name in (name for name in SECTIONS if name in wanted):
        began = time.monotonic()
        print(f"Measuring {name}", flush=True)
        try:
            results.blocks |= SECTIONS[name](plan(arguments, results, name))
        except Exception:
            traceback.print_exc()
            failed.append(name)
            continue
        results.write()
        print(
            f"{results.blocks[name]}\n\n{name} took {time.monotonic() - began:.0f} s\n", flush=True
        )
    if failed:
        sys.exit(f"Failed: {' '.join(failed)}. The other sections are kept; repeat these alone.")


if __name__ == "__main__":
    main()
