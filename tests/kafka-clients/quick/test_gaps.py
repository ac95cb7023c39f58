"""After a loss, a partition continues far beyond the lost offsets. Readers pass that gap."""

import re
import sys
from collections.abc import Callable
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from harness.brokers import Highwater, binary
from harness.damage import committed, damage, is_stored, repair
from harness.java import java
from harness.processes import INSTALLED, SOURCES, Process, require, wait_for
from harness.rdkafka import Client
from harness.recovery import SETTINGS, lose_disks, told

ISOLATIONS = ("committed", "uncommitted")
MODES = ("group", "offset")
GAP = 10**12


class Readers(ExitStack):
    """Each client library reads `t` from one offset: in a group and alone, at both isolations."""

    def __init__(self, cluster: Highwater, folder: Path, offset: int) -> None:
        super().__init__()
        require("go")
        self._readers: dict[str, tuple[Process, str]] = {}
        programs: dict[str, list[object]] = {
            "java": [*java("Follow")],
            "franz-go": [INSTALLED / "go-clients", "-franz"],
            "librdkafka": [sys.executable, "-P", SOURCES / "harness/follow.py"],
        }
        for library, isolation in product([*programs, "highwater"], ISOLATIONS):
            cluster.cli(f"group seek {library}{offset}-{isolation} --to {offset} --topics t")
        for library, command in programs.items():
            group = f"{library}{offset}"
            process = Process(folder / group, *command, cluster.bootstrap, "t", group, offset)
            self.enter_context(process)
            for mode, isolation in product(MODES, ISOLATIONS):
                self._readers[f"{library} {mode}-{isolation}"] = (process, f"{mode}-{isolation}")
        for mode, isolation in product(MODES, ISOLATIONS):
            name = f"{mode}-{isolation}"
            start = ["-g", f"highwater{offset}-{isolation}"] if mode == "group" else ["-o", offset]
            command = [binary("highwater"), "--brokers", cluster.grpc, "consume", "t", *start]
            command += ["--isolation", isolation, "-f", f"{name} %v\\n"]
            process = Process(folder / f"highwater{offset}-{name}", *command)
            self._readers[f"highwater {name}"] = (self.enter_context(process), name)

    def expect(self, values: list[str]) -> None:
        """Waits until each has printed as many lines as it should, and compares them."""
        for reader, (process, name) in self._readers.items():
            wanted = [it for it in values if it != "aborted" or "uncommitted" in name]

            def printed(process: Process = process, name: str = name) -> list[str]:
                process.assert_running()
                return re.findall(rf"^{name} (.*)\n", process.output(), re.MULTILINE)

            def is_done(
                printed: Callable[[], list[str]] = printed, count: int = len(wanted)
            ) -> bool:
                return len(printed()) >= count

            wait_for(f"{wanted} from {reader}", is_done)
            assert printed() == wanted, reader


def five_brokers(folder: Path) -> Highwater:
    return Highwater(folder, 5, {**SETTINGS, "groups.coordinators": 1}, seeds=1)


def place(cluster: Highwater) -> None:
    """Brokers 3 and 4 are the majority of `t`, and of nothing else."""
    cluster.cli("cluster move t 0 --to 3,4,2 --wait")
    cluster.cli("group seek idle --to start --topics t")
    cluster.cli("cluster move __consumer_groups 0 --to 1,5,3 --wait")


def recover(cluster: Highwater, folder: Path) -> None:
    lose_disks(cluster, folder, 3, 4)
    cluster.start(2)
    told(cluster, "cluster recover t --dry-run", r"broker 2 +0\.\.")
    cluster.cli("cluster recover t --yes")


def skipped(cluster: Highwater) -> list[dict[str, int]]:
    [topic] = cluster.cli_json("topic describe t")
    return list(topic["partitions"][0].get("skipped", []))


def test_readers_that_were_among_the_lost_records_get_every_new_one(tmp_path: Path) -> None:
    with five_brokers(tmp_path) as cluster:
        cluster.cli("topic create t -r 3")
        place(cluster)
        cluster.cli("produce t --compression none", "kept\n")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"kept"))
        cluster.stop(2)
        cluster.cli("produce t", "lost\n" * 3)
        with Readers(cluster, tmp_path, 0) as running:
            running.expect(["kept", "lost", "lost", "lost"])
            recover(cluster, tmp_path)
            [gap] = wait_for("the gap", lambda: skipped(cluster))
            assert gap["start_offset"] == 1
            assert GAP < gap["end_offset"] <= 2 * GAP + 1
            # No record follows the gap yet, and a reader gets to the end all the same.
            assert committed(cluster) == ["kept"]
            # These start with an offset that they stored before the loss.
            with Readers(cluster, tmp_path, 4) as restarted:
                Client(cluster.bootstrap).transact("t", ["first", "aborted", "last"])
                running.expect(["kept", "lost", "lost", "lost", "first", "aborted", "last"])
                restarted.expect(["first", "aborted", "last"])


def test_figures_queues_and_compaction_leave_the_gap_out(tmp_path: Path) -> None:
    settings = {**SETTINGS, "groups.coordinators": 1, "compaction.check_ms": 200}
    with Highwater(tmp_path, 5, settings, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        place(cluster)
        cluster.cli("group seek jobs --queue --to start --topics t")
        cluster.cli("produce t --compression none -K :", "a:old\nb:kept\n")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"kept"))
        cluster.stop(2)
        cluster.cli("produce t -K :", "c:lost\n")
        cluster.cli("group seek ahead --to end --topics t")
        recover(cluster, tmp_path)
        cluster.cli("produce t -K :", "a:new\nd:last\n")

        [topic] = cluster.cli_json("topic describe t")
        assert topic["records"] == 4
        assert cluster.metric(2, 'highwater_topic_records{topic="t"}', "/metrics/topics") == 4
        for group, lag in (("idle", 4), ("ahead", 2), ("jobs", 4)):
            [described] = cluster.cli_json(f"group describe {group}")
            assert described["lag"] == lag, group
        assert cluster.cli("consume t -e -o -3").split() == ["kept", "new", "last"]
        assert cluster.cli("consume t -e -o +3").split() == ["last"]
        work = cluster.cli("queue work jobs t -e -- cat")
        assert re.findall("old|kept|new|last", work) == ["old", "kept", "new", "last"]

        cluster.cli("group seek read-all --to 2 --topics t")

        # A new replica copies the gap, and compacts across it.
        wait_for("the move", lambda: cluster.attempt("topic alter t -r 3 --wait").returncode == 0)
        cluster.cli("cluster move t 0 --to 3,4,2 --wait")
        cluster.cli("cluster transfer-leader t 0 --to 3")
        assert len(skipped(cluster)) == 1
        cluster.cli("topic alter t --yes -c cleanup.policy=compact -c max.compaction.lag.ms=1")
        wait_for("compaction", lambda: committed(cluster) == ["kept", "new", "last"])

        # A reader that was at the end before the loss misses nothing when the old records go.
        cluster.cli(f"topic trim t --before {skipped(cluster)[0]['end_offset']} --yes")
        assert cluster.cli("consume t -g read-all -e").split() == ["new", "last"]
        assert cluster.cli("consume t -o 3 -e").split() == ["new", "last"]


def test_a_repaired_replica_that_leads_changes_the_loss_epoch(tmp_path: Path) -> None:
    with Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 2")
        for value in ("first" * 1000, "second", "third"):
            cluster.cli("produce t --compression none", f"{value}\n")
        for broker in (2, 1):
            cluster.stop(broker)
        log = damage(tmp_path, b"second")
        assert "will not vote" not in repair(tmp_path, "--include-replicated", "--log", log)
        cluster.start(1, 2)
        told(cluster, "cluster health", "^ok")
        wait_for(
            "it", lambda: cluster.attempt("cluster transfer-leader t 0 --to 1").returncode == 0
        )
        assert committed(cluster)[1:] == ["third"]
        assert skipped(cluster) == [{"start_offset": 3, "end_offset": 4}]
