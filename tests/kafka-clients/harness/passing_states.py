"""Archives of states that a broker ends when it starts: a pending fork, a lost tail, references.

With the programs of version 0.1.2 in $BINARIES, `python -m harness.passing_states` writes them
again. `passing_states.rs` and `references.rs` in `tests/tests/released` say what they hold.
"""

import tempfile
from collections.abc import Callable
from pathlib import Path

from harness.brokers import Highwater, binary, write_properties
from harness.processes import SOURCES, run

ARCHIVES = SOURCES.parents[1] / "tests/tests/released/data"
CLUSTER_ID = "0c0f7e2a-51d4-4b6e-9a38-7f1b2d9c4e05"
SETTINGS: dict[str, object] = {
    "storage.journal_file_bytes": 1 << 20,
    "storage.reserve_bytes": 0,
    "groups.coordinators": 1,
}
TOPIC = "-p 1 -c retention.ms=-1 -c segment.bytes=65536"


def offline(data: Path, *arguments: str) -> None:
    """Runs a tool on the stopped broker's directory, with the broker's small journal files."""
    config = write_properties(data.parent / "offline.toml", SETTINGS)
    run(binary("highwater-broker"), *arguments, "--data-dir", data, "--config", config)


def write_fork(broker: Highwater, data: Path) -> None:
    broker.cli(f"topic create plain {TOPIC}")
    broker.cli("produce plain", "one\ntwo\nthree\n")
    broker.cli("consume plain --group readers -n 2")
    broker.stop(1)
    offline(data, "fork", "--cluster-id", CLUSTER_ID)


def write_lost_tail(broker: Highwater, data: Path) -> None:
    broker.cli(f"topic create cached {TOPIC} -c write.caching=true")
    broker.cli("produce cached", "one\ntwo\n")
    on_disk = {path: path.read_bytes() for path in data.glob("topics/*/*/*.segment")}
    broker.cli("produce cached", "lost\n")
    broker.kill(1)
    # The power fails: the page cache is gone, and a missing mark stands for another boot.
    for path, content in on_disk.items():
        path.write_bytes(content)
    (data / "run").unlink()
    # This finds nothing to repair, and leaves the checkpoint with which a start begins.
    offline(data, "repair")


def write_references(broker: Highwater, _: Path) -> None:
    broker.cli("topic create mixed -p 1 -c retention.ms=-1")
    for value in ["one", "x" * 200_000, "two", "y" * 200_000, "three"]:
        broker.cli("produce mixed", f"{value}\n")
    broker.kill(1)


def write_archives(folder: Path, writers: dict[str, Callable[[Highwater, Path], None]]) -> None:
    """Each goes on with the directory of the one before."""
    data = folder / "data-1"
    for name, write in writers.items():
        with Highwater(folder, settings=SETTINGS) as broker:
            write(broker, data)
        run("tar", "--sparse", "-czf", ARCHIVES / f"{name}.tar.gz", "-C", data, ".")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        write_archives(Path(first), {"fork-pending": write_fork, "lost-tail": write_lost_tail})
        write_archives(Path(second), {"references-killed": write_references})
