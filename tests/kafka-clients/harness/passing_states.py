"""Archives of two states that a broker ends when it starts: a pending fork and a lost tail.

With the programs of version 0.1.2 in $BINARIES, `python -m harness.passing_states` writes them
again. `tests/tests/released/passing_states.rs` says what they hold.
"""

import tempfile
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


def write_archives(folder: Path) -> None:
    data = folder / "data-1"
    for name, write in [("fork-pending", write_fork), ("lost-tail", write_lost_tail)]:
        with Highwater(folder, settings=SETTINGS) as broker:
            write(broker, data)
        run("tar", "--sparse", "-czf", ARCHIVES / f"{name}.tar.gz", "-C", data, ".")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        write_archives(Path(temporary))
