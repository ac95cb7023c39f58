"""Plays the procedures of docs/run/runbook.md, with the commands of their numbered steps."""

import json
import re
import shutil
import struct
import time
import zlib
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from harness.brokers import Highwater
from harness.damage import damage, is_stored, segment_with, zero_from
from harness.pages import DOCS
from harness.processes import TIMEOUT_S, wait_for
from harness.rdkafka import Client, values
from harness.recovery import SETTINGS, lose_disks, told
from harness.runbook import PAGE, Procedure, play_example, procedures

# These procedures need a streams app. The long form plays them from the page too.
PLAYED_IN_RUST = {
    "Streams apps": (
        "streams/tests/streams/brokers/losses.rs",
        "the_commands_find_and_settle_a_loss_that_no_instance_has_seen",
    ),
}
LOST_SEEDS = "The seeds have lost their disks"
UNKNOWN_END_DISTANCE = 10**12
DAY_MS = 24 * 60 * 60 * 1000
# A log gets its first segment only when it has 4 KiB.
FIRST = "first" * 1000
RECORDS = [FIRST, "second", "third", "fourth"]


def plays[Test: Callable[..., None]](heading: str) -> Callable[[Test], Test]:
    """Gives a test the argument `heading`, by which the guard below finds it too."""
    return pytest.mark.parametrize("heading", [heading], ids=["page"])


def test_every_procedure_is_played_and_says_what_is_lost() -> None:
    played = set(PLAYED_IN_RUST)
    for name, test in globals().items():
        if name.startswith("test_"):
            marks = getattr(test, "pytestmark", [])
            played |= {mark.args[1][0] for mark in marks if mark.args[0] == "heading"}
    assert played == set(procedures())
    for file, test in PLAYED_IN_RUST.values():
        assert f"fn {test}(" in (DOCS.parent / file).read_text()
    for heading, steps in procedures().items():
        assert list(steps) == list(range(1, len(steps) + 1)), heading
        introduction = PAGE.partition(f"# {heading}\n")[2].partition("\n1. ")[0]
        assert "**What is lost:**" in introduction, heading


def lead(cluster: Highwater, topic: str, broker: int) -> None:
    transfer = f"cluster transfer-leader {topic} 0 --to {broker}"
    wait_for("its leadership", lambda: cluster.attempt(transfer).returncode == 0)


def create(cluster: Highwater, topic: str, *brokers: int) -> None:
    """Creates a partition on these brokers, of which the first leads."""
    cluster.cli(f"topic create {topic} -r {len(brokers)}")
    cluster.cli(f"cluster move {topic} 0 --to {','.join(map(str, brokers))} --wait")
    lead(cluster, topic, brokers[0])


def produce(cluster: Highwater, *texts: str, topic: str = "t") -> None:
    """Stores each text in a log entry of its own."""
    for text in texts:
        cluster.cli(f"produce {topic} --compression none", f"{text}\n")


def read(cluster: Highwater, topic: str = "t") -> dict[int, str]:
    """The values of a topic, by offset."""
    lines = cluster.cli(f"consume {topic} -e --format json").splitlines()
    return {record["offset"]: record["value"] for record in map(json.loads, lines)}


def read_at(cluster: Highwater, broker: int) -> dict[int, str]:
    """What this broker's replica has."""
    lead(cluster, "t", broker)
    return read(cluster)


def skipped(cluster: Highwater) -> list[range]:
    [topic] = cluster.cli_json("topic describe t")
    gaps = topic["partitions"][0].get("skipped", [])
    return [range(gap["start_offset"], gap["end_offset"]) for gap in gaps]


def stop_with_segments(cluster: Highwater, *brokers: int) -> None:
    """Stops brokers, so that their records are in segments alone and not in the journal too."""
    for broker in brokers:
        cluster.stop(broker)
    cluster.start(*brokers)
    for broker in brokers:
        cluster.stop(broker)


def restart_with(broker: Highwater, settings: dict[str, object]) -> None:
    broker.stop(1)
    broker.configure(1, settings)
    broker.start(1)


def corrupt(data: Path, *texts: str) -> None:
    for text in texts:
        segment = segment_with(data, text.encode())
        segment.write_bytes(segment.read_bytes().replace(text.encode(), b"!" * len(text)))


def destroy(cluster: Highwater, folder: Path, *brokers: int) -> None:
    for broker in brokers:
        cluster.kill(broker)
        shutil.rmtree(folder / f"data-{broker}")


def wait_until_down(cluster: Highwater, *brokers: int) -> None:
    """The cluster refuses to replace a broker that it has just heard from."""
    for broker in brokers:
        told(cluster, f"cluster replace {broker} --dry-run", "dry run")


@plays("A broker is down")
def test_a_broker_that_was_down_catches_up(tmp_path: Path, heading: str) -> None:
    with Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster, Procedure(heading, cluster) as page:
        create(cluster, "t", 1, 2, 3)
        produce(cluster, "before")
        cluster.kill(2)
        produce(cluster, "meanwhile")
        play_example(cluster, "cluster health")

        page.watch(1, r"2 +BROKER_UNREACHABLE")
        cluster.start(2)
        page.run(4)
        assert read_at(cluster, 2) == {0: "before", 1: "meanwhile"}


@plays("The power has failed")
def test_a_power_failure_loses_only_cached_records(tmp_path: Path, heading: str) -> None:
    with Highwater(tmp_path) as broker, Procedure(heading, broker) as page:
        broker.cli("topic create t -c write.caching=true")
        broker.cli("topic create durable")
        for topic in ("t", "durable"):
            produce(broker, f"{topic}:{FIRST}", f"{topic}:last", topic=topic)
        broker.kill(1)
        data = tmp_path / "data-1"
        for content in (b"t:last", b"durable:last"):
            zero_from(segment_with(data, content), content)
        # Without this file, a start cannot tell that the page cache has survived.
        (data / "run").unlink()

        broker.start(1)
        page.watch(2, "OFFSETS_SKIPPED .*topic t .*from offset 1 on")
        assert read(broker, "durable") == {0: f"durable:{FIRST}", 1: "durable:last"}
        produce(broker, "new")
        [gap] = skipped(broker)
        assert 1 in gap
        assert read(broker) == {0: f"t:{FIRST}", gap.stop: "new"}


@plays("A disk is full")
def test_a_full_disk_can_be_trimmed_and_read(tmp_path: Path, heading: str) -> None:
    with Highwater(tmp_path) as broker, Procedure(heading, broker, topic="t") as page:
        broker.cli("topic create t")
        produce(broker, "old", "kept")
        # A setting stands in for the disk. `faults::disk_full` fills and frees a real one.
        restart_with(broker, {"storage.min_free_bytes": 1 << 50})

        page.watch(1, r"1 +DISK_FULL")
        page.run(3, partition=0, offset=1)
        assert read(broker) == {1: "kept"}
        restart_with(broker, {})
        page.run(4)
        produce(broker, "new")
        assert read(broker) == {1: "kept", 2: "new"}


@plays("A disk is lost")
def test_a_replaced_disk_is_refilled(tmp_path: Path, heading: str) -> None:
    with (
        Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, broker=3) as page,
    ):
        create(cluster, "t", 1, 2, 3)
        produce(cluster, "kept")
        destroy(cluster, tmp_path, 3)
        cluster.launch(3)
        assert cluster.process(3).wait() != 0
        assert "belongs to the data directory" in cluster.process(3).output()

        assert "warning" not in page.watch(1, "(?s).*dry run.*")
        page.run(2)
        cluster.start(3)
        page.run(4)
        assert read_at(cluster, 3) == {0: "kept"}


@plays("A clock is wrong")
def test_records_expire_only_once_the_clock_is_trusted(tmp_path: Path, heading: str) -> None:
    with (
        Highwater(tmp_path, 1, {"upkeep.retention_check_ms": 50}) as broker,
        Procedure(heading, broker, broker=1) as page,
    ):
        for topic in ("t", "expiring"):
            broker.cli(f"topic create {topic}")
            produce(broker, "old", topic=topic)
        broker.stop(1)
        # The broker seems to have been off for a month.
        stored = struct.pack("<Iq", 1, time.time_ns() // 1_000_000 - 30 * DAY_MS)
        checksum = struct.pack("<I", zlib.crc32(stored))
        (tmp_path / "data-1" / "time").write_bytes(b"HWT1" + checksum + stored)
        broker.start(1)
        broker.cli("topic alter t expiring -c retention.ms=1")

        page.watch(1, r"1 +CLOCK_SKEW .*30 days")
        page.run(3, topic="t", milliseconds=60 * DAY_MS)
        assert read(broker, "expiring") == {0: "old"}
        page.run(4)
        # Without the option, a read fails if the record expires just after the read has begun.
        read_what_is_left = "consume expiring -e --skip-deleted"
        wait_for("the expiry", lambda: not broker.cli(read_what_is_left))
        assert read(broker) == {0: "old"}


@plays("A replica is corrupt")
def test_a_corrupt_replica_is_repaired_from_another(tmp_path: Path, heading: str) -> None:
    with Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster, Procedure(heading, cluster) as page:
        create(cluster, "t", 1, 2)
        produce(cluster, *RECORDS)
        stop_with_segments(cluster, 2)
        corrupt(tmp_path / "data-2", "second")
        cluster.start(2)
        cluster.cli("cluster health --wait")

        assert "broker 2, partition 0 of topic t: offset" in page.run(2, status=1, broker=2)
        page.run(3)
        page.watch(2, r"(?m)^2 .* 0$", broker=2)
        assert read_at(cluster, 2) == dict(enumerate(RECORDS))


@plays("A segment file is missing")
def test_a_segment_file_that_is_put_back_is_served_again(tmp_path: Path, heading: str) -> None:
    with Highwater(tmp_path) as broker, Procedure(heading, broker) as page:
        broker.cli("topic create t")
        produce(broker, *RECORDS)
        stop_with_segments(broker, 1)
        data = tmp_path / "data-1"
        moved = segment_with(data, b"second").rename(tmp_path / "moved")
        broker.start(1)

        path = page.watch(1, r"topics/\S+\.segment")
        broker.stop(1)
        shutil.copy(moved, data / path)
        broker.start(1)
        page.run(4)
        produce(broker, "new")
        assert read(broker) == dict(enumerate([*RECORDS, "new"]))


@plays("The only replica is corrupt")
def test_a_repair_gives_up_only_the_unreadable_records(tmp_path: Path, heading: str) -> None:
    data = tmp_path / "data-1"
    with Highwater(tmp_path) as broker, Procedure(heading, broker, dir=data) as page:
        broker.cli("topic create t")
        produce(broker, *RECORDS)
        stop_with_segments(broker, 1)
        corrupt(data, "second")
        broker.start(1)
        broker.attempt("cluster scrub")
        told(broker, "cluster health", "No other broker holds the partition")

        broker.stop(1)
        assert "nothing was changed" in page.run(2, status=1)
        page.run(3)
        broker.start(1)
        produce(broker, "new")
        assert read(broker) == {0: FIRST, 2: "third", 3: "fourth", 5: "new"}
        assert skipped(broker) == [range(4, 5)]


@plays("One of two replicas has failed")
def test_the_intact_one_of_two_replicas_loses_nothing(tmp_path: Path, heading: str) -> None:
    with (
        Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, topic="t") as page,
    ):
        create(cluster, "t", 1, 2)
        produce(cluster, *RECORDS)
        cluster.kill(1)
        damage(tmp_path, b"fourth")
        cluster.start(1)
        told(cluster, "cluster health", "The other replica alone is not a majority")
        # A leader needs a moment to notice that it has lost its majority.
        told(cluster, "cluster recover t --dry-run", "LOST FROM OFFSET")

        assert re.search(r"0\.\.4 +nothing", page.run(1))
        page.run(2)
        produce(cluster, "new")
        assert read_at(cluster, 1) == dict(enumerate([*RECORDS, "new"]))


@plays("Every replica is corrupt")
def test_replicas_adopt_the_loss_of_the_one_that_lacks_least(tmp_path: Path, heading: str) -> None:
    with (
        Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, topic="t", partition=0) as page,
    ):
        create(cluster, "t", 1, 2)
        produce(cluster, *RECORDS)
        stop_with_segments(cluster, 2, 1)
        corrupt(tmp_path / "data-1", "second", "third")
        corrupt(tmp_path / "data-2", "third")
        cluster.start(1, 2)
        told(cluster, "cluster scrub t", "(?s)broker 1, partition 0.*broker 2, partition 0")

        log = page.watch(1, r"2 +SEGMENT_DAMAGED .*No replica is whole.*--log \d+").split()[-1]
        saved = tmp_path / "saved.json"
        page.run(2, broker=2, offset=1, count=1, file=saved)
        assert json.loads(saved.read_text())["value"] == "second"
        cluster.stop(2)
        page.run(3, dir=tmp_path / "data-2", log=log)
        cluster.start(2)
        page.run(4)
        for broker in (1, 2):
            assert read_at(cluster, broker) == {0: FIRST, 1: "second", 3: "fourth"}
        # Readers are told, whichever replica led first.
        assert [gap.start for gap in skipped(cluster)] == [4]


@plays("A partition has lost its majority")
def test_a_group_gets_every_record_after_a_recovery(tmp_path: Path, heading: str) -> None:
    settings = {**SETTINGS, "groups.coordinators": 1}
    with (
        Highwater(tmp_path, 4, settings, seeds=1) as cluster,
        Procedure(heading, cluster, topic="payments", replicas=3) as page,
    ):
        create(cluster, "payments", 2, 3, 4)
        client = Client(cluster.bootstrap)
        client.produce("payments", map(str, range(1000)))
        client.commit("g", "payments", 1000)
        cluster.cli("cluster move __consumer_groups 0 --to 1,2,3 --wait")
        cluster.stop(2)
        produce(cluster, "lost", topic="payments")
        client.commit("g", "payments", 1001)
        destroy(cluster, tmp_path, 3, 4)
        cluster.start(2)
        wait_until_down(cluster, 3, 4)

        for broker in (3, 4):
            page.run(2, broker=broker)
        page.watch(3, r"payments +0")
        play_example(cluster, "cluster recover payments --dry-run")
        page.run(4)
        cluster.start(3, 4)
        page.run(6)

        produce(cluster, "new", topic="payments")
        *kept, (new_offset, new) = read(cluster, "payments").items()
        assert kept == [(offset, str(offset)) for offset in range(1000)]
        assert new == "new"
        assert UNKNOWN_END_DISTANCE <= new_offset - 1000 < 2 * UNKNOWN_END_DISTANCE
        [group] = cluster.cli_json("group describe g")
        assert [partition["lag"] for partition in group["partitions"]] == [1]
        with closing(client.consumer("g", {"auto.offset.reset": "error"})) as consumer:
            # Kafka's tools compute the lag like this.
            _, end = consumer.get_watermark_offsets(TopicPartition("payments", 0), TIMEOUT_S)
            assert end - client.committed("g") >= UNKNOWN_END_DISTANCE
            consumer.subscribe(["payments"])
            assert values(consumer.consume(1, TIMEOUT_S)) == ["new"]


@plays("The controller has lost its majority")
def test_a_recovered_controller_loses_changes_but_no_records(tmp_path: Path, heading: str) -> None:
    with (
        Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, topic="t", replicas=2) as page,
    ):
        create(cluster, "t", 1, 2)
        produce(cluster, "kept")
        cluster.stop(3)
        cluster.cli("user create known")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"known"))
        cluster.stop(2)
        cluster.cli("user create forgotten")
        destroy(cluster, tmp_path, 1)

        def last_entry(broker: int) -> tuple[int, int]:
            shown = page.run(2, status=1, dir=tmp_path / f"data-{broker}")
            [(entry, term)] = re.findall(r"entry (\d+) of term (\d+)", shown)
            return int(term), int(entry)

        assert last_entry(2) > last_entry(3)
        [new_id] = re.findall(r"continues as (\S+)\.", page.run(3, dir=tmp_path / "data-2"))
        page.run(4, dir=tmp_path / "data-3", cluster=new_id)
        seed_with(cluster, 2, size=3)
        cluster.start(2)
        cluster.start(3)
        wait_until_down(cluster, 1)
        page.run(6, broker=1)
        page.run(7)
        cluster.start(1)
        page.run(8)
        assert re.findall("known|forgotten", page.run(9)) == ["known"]
        told(cluster, "cluster health", "RETENTION_OFF")
        page.run(10)
        cluster.cli("cluster health --wait")
        assert read(cluster) == {0: "kept"}


def seed_with(cluster: Highwater, remaining: int, size: int) -> None:
    """Puts a remaining broker before the lost broker 1 in everybody's seeds."""
    seeds = ",".join(f"{seed}@{cluster.address('peer', seed)}" for seed in (remaining, 1))
    for broker in range(1, size + 1):
        cluster.configure(broker, {"cluster.seeds": seeds})


def cluster_with_one_seed(folder: Path) -> Highwater:
    """Its three brokers are all controllers, so the controller outlives the seed."""
    return Highwater(folder, 3, {"cluster.balancing": "off"}, seeds=1)


def fill_beside_the_seed(cluster: Highwater) -> None:
    create(cluster, "t", 1, 2)
    produce(cluster, "kept")

    def count_voters() -> int:
        return len(re.findall("voter|leader", cluster.cli("cluster brokers")))

    wait_for("three controllers", lambda: count_voters() == 3)


def rejoin_the_seed(cluster: Highwater, heading: str) -> None:
    """Plays the procedure for seeds from its second step."""
    with Procedure(heading, cluster, topic="t", replicas=2) as page:
        seed_with(cluster, 2, size=3)
        page.watch(3, "(?s)^(?!.*NO_CONTROLLER).*NO_LEADER", address=cluster.address("client", 2))
        wait_until_down(cluster, 1)
        page.run(4, broker=1)
        cluster.start(1)
        told(cluster, "cluster recover t --dry-run", r"broker 2 +0\.\.")
        page.run(5)
    assert read(cluster) == {0: "kept"}


@plays(LOST_SEEDS)
def test_an_empty_seed_rejoins_its_cluster(tmp_path: Path, heading: str) -> None:
    with cluster_with_one_seed(tmp_path) as cluster:
        fill_beside_the_seed(cluster)
        # `cluster::empty_seeds` checks what an empty seed logs if it is started now.
        destroy(cluster, tmp_path, 1)
        rejoin_the_seed(cluster, heading)


@plays("Two clusters have formed")
def test_the_old_one_of_two_clusters_is_kept(tmp_path: Path, heading: str) -> None:
    with cluster_with_one_seed(tmp_path) as cluster, Procedure(heading, cluster) as page:
        fill_beside_the_seed(cluster)
        destroy(cluster, tmp_path, 1)
        for broker in (2, 3):
            cluster.kill(broker)
        cluster.start(1)
        cluster.cli("topic create given-up")
        cluster.start(2, 3)

        for broker in (1, 2):
            page.watch(1, "OTHER_CLUSTER", address=cluster.address("client", broker))
        destroy(cluster, tmp_path, 1)
        rejoin_the_seed(cluster, LOST_SEEDS)
        assert "given-up" not in cluster.cli("topic list")


@plays("A corrupt replica has more than the intact one")
@pytest.mark.parametrize("is_repaired_first", [True, False])
def test_a_corrupt_replica_is_kept_in_either_order(
    tmp_path: Path, heading: str, is_repaired_first: bool
) -> None:
    data = tmp_path / "data-1"
    with (
        Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, topic="t", dir=data, replicas=3) as page,
    ):
        create(cluster, "t", 1, 2, 3)
        produce(cluster, FIRST)
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"first"))
        cluster.stop(2)
        produce(cluster, *RECORDS[1:])
        lose_disks(cluster, tmp_path, 3)
        cluster.kill(1)
        damage(tmp_path, b"second")
        cluster.start(1, 2)

        log = page.watch(1, r"(?<=may hold more than the kept one: log )\d+")
        cluster.stop(1)
        page.run(2, status=1)
        if not is_repaired_first:
            cluster.start(1)
            page.watch(1, f"log {log} on broker 1")
            page.run(4, log=log)
            cluster.stop(1)
        page.run(3, log=log)
        cluster.start(1)
        if is_repaired_first:
            page.watch(1, f"log {log} on broker 1")
            page.run(4, log=log)
        page.run(5)
        produce(cluster, "new")
        gap = skipped(cluster)[-1]
        assert len(gap) >= UNKNOWN_END_DISTANCE
        for broker in (1, 2, 3):
            assert read_at(cluster, broker) == {0: FIRST, 2: "third", 3: "fourth", gap.stop: "new"}


@plays("The only replica is corrupt during a reassignment")
def test_a_reassignment_is_cancelled_for_a_repair(tmp_path: Path, heading: str) -> None:
    data = tmp_path / "data-1"
    with (
        Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster,
        Procedure(heading, cluster, topic="t", partition=0, dir=data) as page,
    ):
        create(cluster, "t", 1)
        produce(cluster, *RECORDS)
        stop_with_segments(cluster, 1)
        corrupt(data, "second")
        cluster.start(1)
        cluster.cli("cluster health --wait")
        cluster.cli("cluster move t 0 --to 2")

        log = page.watch(1, r"being moved.*--log \d+").split()[-1]
        page.run(2)
        assert "go on with the repair" in page.run(3, status=1)
        cluster.stop(1)
        page.run(4, log=log)
        cluster.start(1)
        wait_for("the cancellation", lambda: not cluster.cli_json("cluster moves"))
        cluster.cli("cluster move t 0 --to 2 --wait")
        assert read(cluster) == {0: FIRST, 2: "third", 3: "fourth"}
