"""What clients find after `highwater-broker repair` has given up entries."""

import itertools
import re
import shutil
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer

from harness.brokers import Highwater, binary
from harness.damage import (
    are_zeros_noticed,
    committed,
    damage,
    is_stored,
    lose_last_checkpoint,
    overwrite,
    repair,
    segment_with,
    zero_from,
    zero_journal_from,
)
from harness.processes import TIMEOUT_S, attempt, require, run, wait_for
from harness.rdkafka import Client
from harness.recovery import told

# The start of an abort marker's record, up to the length of its value.
ABORT_MARKER = bytes.fromhex("20 00 00 00 08 00000000 0c")
FRAME = b"HWF1"


def between(data: bytes, before: bytes, after: bytes) -> slice:
    """The frames between those that hold these contents."""
    return slice(data.find(FRAME, data.index(before)), data.rfind(FRAME, 0, data.index(after)))


def grant_in_a_segment(broker: Highwater, user: str) -> None:
    """A log gets its first segment only when it has 4 KiB."""
    for name in [*(f"{number:0>200}" for number in range(20)), user]:
        broker.cli(f"grant {name} read topic t")


def give_up(folder: Path, content: bytes) -> None:
    """Damages the first entry that holds `content`, and accepts its loss."""
    damage(folder, content)
    assert "are lost" in repair(folder)


@pytest.mark.parametrize(
    ("before", "after", "offset"), [(b"first", b"aborted", 0), (b"aborted", b"second", 1)]
)
def test_a_transaction_without_its_end_does_not_share_the_next_outcome(
    tmp_path: Path, before: bytes, after: bytes, offset: int
) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        Client(broker.bootstrap).transact("t", ["first", "aborted", "second"])
        broker.kill(1)
        log = damage(tmp_path, before, lambda data: between(data, before, after))
        report = repair(tmp_path, *([f"--committed={log}:0"] if before == b"first" else []))
        assert re.findall(r"the transaction from offset (\d+)", report) == [str(offset)]
        assert 'it belongs to "t"' in report
        broker.start(1)
        assert committed(broker) == ["first", "second"]


def test_later_replicas_keep_the_outcome_of_a_lost_commit(tmp_path: Path) -> None:
    with Highwater(tmp_path, 2, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 1")
        cluster.cli("cluster move t 0 --to 1 --wait")
        Client(cluster.bootstrap).transact("t", ["first", "aborted", "second"])
        cluster.stop(1)
        damage(tmp_path, b"first", lambda data: between(data, b"first", b"aborted"))
        repair(tmp_path)
        cluster.start(1)
        for broker in (2, 1):
            cluster.cli("cluster health --wait")
            cluster.cli(f"cluster move t 0 --to {broker} --wait")
            wait_for("both commits", lambda: committed(cluster) == ["first", "second"])


def test_a_replica_that_no_checkpoint_knows_keeps_a_log_from_being_repaired(tmp_path: Path) -> None:
    with Highwater(tmp_path, 2, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 1")
        cluster.cli("cluster move t 0 --to 1 --wait")
        cluster.cli("produce t", "first\n")
        cluster.cli("topic alter t -r 2 --wait")
        cluster.kill(1)
        damage(tmp_path, b"first")
        shown = attempt(binary("highwater-broker"), "repair", "--data-dir", tmp_path / "data-1")
        assert "it has other replicas" in shown.stdout


def lose_creation(data: Path, content: bytes) -> Path:
    """Damages the journal where it creates the log with `content`. Returns its directory."""
    directory = segment_with(data, content).parent
    name = bytes(directory.relative_to(data))
    for file in (data / "journal").iterdir():
        file.write_bytes(file.read_bytes().replace(name, b"!" * len(name)))
    return directory


@pytest.mark.parametrize("lost", ["first", "second"])
def test_the_files_of_a_lost_creation_count_behind_a_hole_and_stay_until_a_yes(
    tmp_path: Path, lost: str
) -> None:
    values = [f"{name}{'.' * 700_000}" for name in ("first", "second", "third")]
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t -c segment.bytes=1048576")
        for value in values:
            broker.cli("produce t --compression none", f"{value}\n")
        broker.kill(1)
        data = tmp_path / "data-1"
        lose_creation(data, b"first")
        # It fails, but has opened the directory as a start does.
        command = [binary("highwater-broker"), "repair", "--data-dir", data, "--accept-loss"]
        assert attempt(*command, "--log", "99").returncode == 1
        segment = segment_with(data, lost.encode())
        segment.write_bytes(b"!" * 8 + segment.read_bytes()[8:])
        assert "are lost, with offsets" in attempt(*command).stdout
        assert segment.exists()
        repair(tmp_path)
        broker.start(1)
        assert committed(broker) == [it for it in values if not it.startswith(lost)]


def moves_at_first_broker(cluster: Highwater) -> str:
    return run(binary("highwater"), "--brokers", cluster.address("client", 1), "cluster", "moves")


def repair_while_moving(cluster: Highwater, folder: Path) -> str:
    """Cancels the move, and repairs broker 1 as health says. Without that flag it is refused."""
    wait_for("the advice", lambda: "being moved" in cluster.attempt("cluster health").stdout)
    advice = cluster.attempt("cluster health").stdout
    [flags] = re.findall(r"--include-replicated --log \d+", advice)
    [cancel] = re.findall(r"`highwater (cluster cancel t 0)`", advice)
    cluster.attempt(cancel)
    wait_for("the cancellation", lambda: "being undone" in moves_at_first_broker(cluster))
    cluster.stop(1)
    command = [binary("highwater-broker"), "repair", "--data-dir", folder / "data-1"]
    refused = attempt(*command, "--accept-loss", "--yes")
    assert (refused.returncode, "may have taken over" in refused.stdout) == (1, True), refused
    return repair(folder, *flags.split())


@pytest.mark.parametrize("has_files", [True, False])
def test_the_last_of_three_replicas_goes_on_after_its_creation_is_lost(
    tmp_path: Path, has_files: bool
) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("produce t", "first\n")
        cluster.cli("topic alter t -r 1 --wait")
        cluster.cli("cluster move t 0 --to 1 --wait")
        cluster.kill(1)
        lose_last_checkpoint(tmp_path / "data-1")
        directory = lose_creation(tmp_path / "data-1", b"first")
        if not has_files:
            shutil.rmtree(directory)
        cluster.start(1)
        wait_for("the finding", lambda: "is lost" in cluster.attempt("cluster health").stdout)
        cluster.cli("cluster move t 0 --to 2")
        assert "it holds partition 0 of topic t" in repair_while_moving(cluster, tmp_path)
        cluster.start(1)
        cluster.cli("produce t", "second\n")
        wait_for("the move", lambda: cluster.cli("cluster moves --format json").strip() == "[]")
        cluster.cli("produce t", "third\n")
        assert committed(cluster) == ["first"] * has_files + ["second", "third"]


@pytest.mark.parametrize("is_started_first", [False, True])
def test_a_partition_whose_creation_is_lost_keeps_its_records(
    tmp_path: Path, is_started_first: bool
) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        Client(broker.bootstrap).transact("t", ["first", "aborted", "second"])
        broker.kill(1)
        data = tmp_path / "data-1"
        lose_creation(data, b"second")
        if is_started_first:
            broker.start(1)
            broker.stop(1)
        shown = attempt(binary("highwater-broker"), "inspect", "--data-dir", data)
        assert "its creation is lost" in shown.stdout
        assert "it holds partition 0 of topic t" in repair(tmp_path)
        broker.start(1)
        broker.cli("produce t", "third\n")
        assert committed(broker) == ["first", "second", "third"]


@pytest.mark.parametrize("is_started_first", [False, True])
def test_a_partition_that_has_lost_its_creation_and_its_files_uses_no_offset_again(
    tmp_path: Path, is_started_first: bool
) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        broker.cli("produce t", "first\nsecond\n")
        broker.kill(1)
        directory = lose_creation(tmp_path / "data-1", b"second")
        if is_started_first:
            broker.start(1)
            broker.stop(1)
        for segment in directory.glob("*.segment"):
            segment.unlink()
        assert "it holds partition 0 of topic t" in repair(tmp_path)
        broker.start(1)
        broker.cli("produce t", "third\n")
        [record] = broker.cli("consume t -o 2 -e -f %o,%v").splitlines()
        offset, value = record.split(",")
        assert (int(offset) >= 10**12, value) == (True, "third")


def test_an_outdated_controller_makes_no_replica_the_only_one(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 1")
        for broker in (2, 1):
            cluster.cli(f"cluster move t 0 --to {broker} --wait")
        cluster.cli("produce t", "first\n")
        cluster.cli("topic alter t -r 3 --wait")
        data = tmp_path / "data-1"
        wait_for("the mark", lambda: are_zeros_noticed(data, b"first"))
        cluster.kill(1)
        lose_last_checkpoint(data)
        shutil.rmtree(lose_creation(data, b"first"))
        zero_journal_from(data, b"first")
        shown = attempt(binary("highwater-broker"), "repair", "--data-dir", data).stdout
        assert "it has other replicas" in shown
        assert "its creation is lost" not in shown
        cluster.start(1)
        assert committed(cluster) == ["first"]


def lose_arrival_of_replicas(cluster: Highwater, data: Path, alter: Callable[[], object]) -> None:
    """Kills broker 1, whose journal then lacks that the topic t got replicas beside its own."""
    cluster.cli("topic create t -r 1")
    cluster.cli("cluster move t 0 --to 1 --wait")
    cluster.cli("produce t", "first\n")
    cluster.stop(1)
    cluster.start(1)
    cluster.cli("cluster health --wait")
    cluster.cli("topic create in-one-entry -r 2")
    alter()
    wait_for("the mark", lambda: are_zeros_noticed(data, b"in-one-entry"))
    cluster.kill(1)
    zero_journal_from(data, b"in-one-entry")


@pytest.mark.parametrize("size", [2, 3])
def test_a_log_that_has_lost_the_arrival_of_other_replicas_is_not_repaired(
    tmp_path: Path, size: int
) -> None:
    with Highwater(tmp_path, size, {"cluster.balancing": "off"}) as cluster:
        data = tmp_path / "data-1"
        alter = f"topic alter t -r {size} --wait"
        lose_arrival_of_replicas(cluster, data, lambda: cluster.cli(alter))
        command = [binary("highwater-broker"), "repair", "--data-dir", data]
        for _ in range(2):
            shown = attempt(*command, "--accept-loss", "--yes").stdout
            assert re.search(r"of topic t\n  it may have got other replicas", shown), shown
        # Of two brokers, this one is the controller's only voter, and needs a recovery first.
        if size == 3:
            cluster.start(1)
            cluster.cli("produce t", "second\n")
            assert committed(cluster) == ["first", "second"]


@pytest.mark.parametrize("size", [2, 3])
def test_a_repaired_log_keeps_to_the_voters_that_it_has_added(tmp_path: Path, size: int) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:

        def write_to_more() -> None:
            cluster.cli(f"topic alter t -r {size} --wait")
            cluster.cli("produce t --compression none", "on-the-other\n")
            wait_for("this replica", lambda: is_stored(data, b"on-the-other"))

        data = tmp_path / "data-1"
        lose_arrival_of_replicas(cluster, data, write_to_more)
        segment = segment_with(data, b"on-the-other")
        zero_from(segment, b"on-the-other")
        repair(tmp_path, "--include-replicated", "--log", segment.parent.name.split("-")[-1])
        cluster.start(1)
        if size == 2:
            # The other replica is no majority, and the repaired one has no vote.
            told(cluster, "cluster recover t --dry-run", r"broker [23] +0\.\.2")
            cluster.cli("cluster recover t --yes")
        cluster.cli("produce t", "third\n")
        assert committed(cluster) == ["first", "on-the-other", "third"]


def test_the_last_replica_does_not_forget_that_the_others_have_left(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.stop(1)
        cluster.start(1)
        cluster.cli("cluster health --wait")
        cluster.cli("produce t --compression none", "first\n")
        cluster.cli("cluster move t 0 --to 1,2,3 --wait")
        cluster.cli("topic alter t -r 1 --wait")
        cluster.cli("produce t --compression none", "second\n")
        data = tmp_path / "data-1"
        wait_for("the mark", lambda: are_zeros_noticed(data, b"second"))
        cluster.kill(1)
        zero_journal_from(data, b"first")
        zero_from(segment_with(data, b"first"), b"first")
        cluster.start(1)
        cluster.stop(1)
        repair(tmp_path)
        cluster.start(1)
        cluster.cli("produce t", "third\n")
        assert committed(cluster)[-1:] == ["third"]


def test_a_controller_that_is_repaired_beside_others_is_not_believed(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        data = tmp_path / "data-1"
        lose_arrival_of_replicas(cluster, data, lambda: cluster.cli("topic alter t -r 3 --wait"))
        command = [binary("highwater-broker"), "repair", "--data-dir", data]
        [log] = re.findall(r"log (\d+) \(controller/", attempt(*command).stdout)
        assert "go on with" in repair(tmp_path, "--include-replicated", "--log", log)
        shown = attempt(*command, "--accept-loss", "--yes").stdout
        assert re.search(r"of topic t\n  it may have got other replicas", shown), shown
        for other in (2, 3):
            cluster.kill(other)
        run(binary("highwater-broker"), "recover", "--data-dir", data, "--accept-loss", "--yes")
        cluster.start(1)


def test_no_hole_is_accepted_while_a_move_has_copied_its_records(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        cluster.cli("topic create t -r 1")
        cluster.cli("cluster move t 0 --to 1 --wait")
        cluster.kill(3)
        cluster.cli("topic alter t -r 3")
        for value in ("first", "second", "third"):
            cluster.cli("produce t --compression none", f"{value}\n")
        wait_for("the learner", lambda: is_stored(tmp_path / "data-2", b"third"))
        cluster.stop(1)
        damage(tmp_path, b"second")
        command = [binary("highwater-broker"), "repair", "--data-dir", tmp_path / "data-1"]
        refused = attempt(*command, "--accept-loss", "--yes", "--include-replicated")
        assert (refused.returncode, "it is being moved" in refused.stdout) == (1, True), refused


def lose_what_a_learner_has(cluster: Highwater, folder: Path) -> None:
    """The only replica of t loses its last two records during a move. Broker 2 has them."""

    def fill_only_one() -> None:
        cluster.kill(3)
        cluster.cli("topic alter t -r 3")
        for value in ("copied", "copied-too"):
            cluster.cli("produce t --compression none", f"{value}\n")
        wait_for("the learner", lambda: is_stored(folder / "data-2", b"copied-too"))

    lose_arrival_of_replicas(cluster, folder / "data-1", fill_only_one)
    for segment in folder.glob("data-1/topics/**/*.segment"):
        zero_from(segment, b"copied")


@pytest.mark.parametrize("is_disk_lost", [False, True])
def test_a_partition_is_recovered_from_the_replica_that_a_move_was_adding(
    tmp_path: Path, is_disk_lost: bool
) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        lose_what_a_learner_has(cluster, tmp_path)
        cluster.start(3)
        if is_disk_lost:
            cluster.cli("cluster replace 1")
            shutil.rmtree(tmp_path / "data-1")
        cluster.start(1)
        wait_for("the advice", lambda: "recover t`" in cluster.attempt("topic explain t").stdout)
        Client(cluster.bootstrap).commit("ahead", "t", 4)
        notes = cluster.attempt("cluster recover t --dry-run").stderr
        assert ("may hold more" in notes) != is_disk_lost, notes
        assert "the progress of queues go back" in notes, notes
        [recovered] = cluster.cli_json("cluster recover t --yes")
        assert (recovered["survivor"], recovered["log_end_offset"]) == (2, 3)
        cluster.cli("produce t", "last\n")
        wait_for("the move", lambda: cluster.attempt("topic alter t -r 3 --wait").returncode == 0)
        cluster.cli("cluster transfer-leader t 0 --to 3")
        assert committed(cluster) == ["first", "copied", "copied-too", "last"]
        assert cluster.cli("consume t -g ahead -e") == "last\n"


def test_a_learner_that_has_what_a_repair_gave_up_gets_no_vote(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, {"cluster.balancing": "off"}) as cluster:
        lose_what_a_learner_has(cluster, tmp_path)
        cluster.start(3, 1)
        repair_while_moving(cluster, tmp_path)
        cluster.start(1)
        cluster.cli("produce t", "second\n")
        wait_for("the move", lambda: cluster.cli("cluster moves --format json").strip() == "[]")
        cluster.cli("topic alter t -r 3 --wait")
        cluster.cli("cluster transfer-leader t 0 --to 2")
        assert committed(cluster) == ["first", "second"]


def test_a_broker_that_follows_a_recovery_must_start_before_a_repair(tmp_path: Path) -> None:
    with Highwater(tmp_path, 2) as cluster:
        cluster.stop(2)
        cluster.stop(1)
        program, data = binary("highwater-broker"), tmp_path / "data-2"
        first = tmp_path / "data-1"
        chosen = run(program, "recover", "--data-dir", first, "--accept-loss", "--yes")
        [uuid, *_] = re.findall(r"--follow (\S{36})", chosen)
        run(program, "recover", "--data-dir", data, "--follow", uuid, "--yes")
        assert "Start the broker first" in attempt(program, "repair", "--data-dir", data).stderr
        cluster.start(1, 2)
        cluster.stop(2)
        assert "nothing is lost" in run(program, "repair", "--data-dir", data)


def test_a_founder_that_has_lost_its_journal_still_knows_of_other_brokers(tmp_path: Path) -> None:
    with ExitStack() as stack:
        cluster = stack.push(Highwater(tmp_path, 3, seeds=1))
        cluster.start(1)
        cluster.stop(1)
        cluster.start(1)
        cluster.start(2, 3)
        cluster.process(1).wait_for_output("learners=[]")
        cluster.cli("topic create later -r 3")
        data = tmp_path / "data-1"
        wait_for("the mark", lambda: are_zeros_noticed(data, b"later"))
        cluster.kill(1)
        for content in (b"rack-2", b"rack-3", b"later"):
            zero_journal_from(data, content)
        cluster.start(1)
        shown = run(binary("highwater"), "--brokers", cluster.address("client", 1), "topic", "list")
        assert "later" in shown


def test_a_single_broker_starts_with_a_damaged_count_of_its_starts(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        broker.cli("produce t", "first\n")
        broker.stop(1)
        (tmp_path / "data-1" / "starts").write_bytes(b"!")
        broker.start(1)
        assert committed(broker) == ["first"]


def test_a_directory_without_a_whole_checkpoint_is_refused_with_advice(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.stop(1)
        for file in tmp_path.glob("data-1/checkpoint/*.checkpoint"):
            file.write_bytes(b"!")
        refused = attempt(binary("highwater-broker"), "repair", "--data-dir", tmp_path / "data-1")
        assert "treat it as a lost disk" in refused.stderr


def test_zeros_over_the_end_of_the_journal_are_noticed(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        broker.cli("produce t", "first\n")
        wait_for("the mark", lambda: are_zeros_noticed(tmp_path / "data-1", b"first"))


def test_what_must_follow_a_repair_is_said_before_it_begins(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3) as cluster:
        cluster.cli("topic create t -r 3")
        Client(cluster.bootstrap).transact("t", ["first"])
        for topic in ("in-one-entry", "later"):
            cluster.cli(f"topic create {topic} -r 3")
            cluster.cli("cluster health --wait")
        cluster.kill(1)
        data = tmp_path / "data-1"
        for file in (data / "journal").iterdir():
            file.write_bytes(file.read_bytes().replace(b"in-one-entry", b"!" * 12))
        arguments = ["repair", "--data-dir", data, "--include-replicated"]
        shown = attempt(binary("highwater-broker"), *arguments).stdout
        refused = attempt(binary("highwater-broker"), *arguments, "--accept-loss", "--yes")
        assert (refused.returncode, "needs --log ID" in refused.stderr) == (1, True), refused
        logs = [f"--log={log}" for log in re.findall(r"(?m)^log (\d+)", shown)]
        done = repair(tmp_path, "--include-replicated", *logs)
        for advice in ("cannot be fenced", "before any starts"):
            assert (shown.count(advice), done.count(advice)) == (1, 1), done


def test_a_queue_whose_opening_is_lost_is_opened_again(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        broker.cli("produce t", "job\n")
        broker.cli("group seek workers --queue --to start --topics t")
        broker.kill(1)
        give_up(tmp_path, b"workers")
        broker.start(1)
        assert broker.cli("consume t --queue workers --accept-printed -n 1") == "job\n"


def test_a_dead_letter_is_not_taken_for_one_whose_steps_are_lost(tmp_path: Path) -> None:
    worker = tmp_path / "reject"
    worker.write_text('[ "$(cat)" != "$1" ] || exit 65')

    def reject(job: str) -> None:
        broker.cli("produce t", f"{job}\n")
        assert "it gave up" in broker.attempt(f"queue work g t -e -- sh {worker} {job}").stderr
        wait_for("its letter", lambda: job in broker.cli("consume dead -e"))

    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        broker.cli("topic create dead -c errors.deadletterqueue.group.enable=true")
        broker.cli("group alter g -c errors.deadletterqueue.topic.name=dead")
        broker.cli("group seek g --queue --to start --topics t")
        reject("first")
        reject("second")
        broker.cli("produce t", "harmless\n")
        broker.kill(1)
        damage(tmp_path, b"harmless", lambda data: between(data, b"second", b"harmless"))
        repair(tmp_path)
        broker.start(1)
        reject("third")


def test_a_retention_that_comes_back_deletes_nothing_until_it_is_released(tmp_path: Path) -> None:
    with Highwater(tmp_path, 1, {"upkeep.retention_check_ms": 10}) as broker:
        broker.cli("topic create t -c retention.ms=1")
        grant_in_a_segment(broker, "in-one-entry")
        broker.cli("topic alter t -c retention.ms=-1")
        broker.cli("produce t", "kept\n")
        broker.kill(1)
        damage(tmp_path, b"in-one-entry")
        release = "cluster config unset upkeep.retention"
        assert release in repair(tmp_path)
        broker.start(1)
        wait_for("the warning", lambda: release in broker.attempt("cluster health").stdout)
        broker.stop(1)
        broker.start(1)
        assert "RETENTION_OFF" in broker.attempt("cluster health").stdout
        assert committed(broker) == ["kept"]
        broker.cli(release)
        wait_for("health", lambda: "RETENTION_OFF" not in broker.attempt("cluster health").stdout)
        wait_for("the earlier retention", lambda: not committed(broker))


def test_a_coordinator_is_found_behind_a_hole_in_the_controllers_log(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        grant_in_a_segment(broker, "in-one-entry")
        broker.cli("topic create wide -p 20")
        for _ in range(30):
            broker.cli("group seek lost-group --to start --topics wide")
        broker.kill(1)
        log = damage(tmp_path, b"lost-group")
        for file in tmp_path.glob("data-1/**/*.segment"):
            file.write_bytes(file.read_bytes().replace(b"in-one-entry", b"!" * 12))
        report = repair(tmp_path, "--log", log)
        assert "of topic __consumer_groups" in report
        assert "recent commits of consumer groups may be undone" in report
        assert "cannot be fenced" not in report


def test_a_coordinator_with_an_unknown_end_fences_its_producers(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "old"})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce("t", "open")
        assert producer.flush(TIMEOUT_S) == 0
        for topic in ("in-one-entry", "later"):
            broker.cli(f"topic create {topic}")
        broker.kill(1)
        for file in (tmp_path / "data-1" / "journal").iterdir():
            file.write_bytes(file.read_bytes().replace(b"in-one-entry", b"!" * 12))
        assert "the transaction from offset 0" in repair(tmp_path)
        broker.start(1)
        with pytest.raises(KafkaException, match=r"FENCED|PRODUCER"):
            producer.commit_transaction(TIMEOUT_S)


def test_a_transaction_that_has_lost_a_batch_cannot_be_committed_in_part(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "old"})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        for value in ("first", "second", "third"):
            producer.produce("t", value)
            assert producer.flush(TIMEOUT_S) == 0
        broker.kill(1)
        damage(tmp_path, b"second")
        report = repair(tmp_path)
        assert "it holds partition 0 of topic t" in report
        assert "cannot be fenced" not in report
        broker.start(1)
        with pytest.raises(KafkaException, match=r"FENCED|PRODUCER"):
            producer.commit_transaction(TIMEOUT_S)


def kill_repair_once_no_loss_is_left(folder: Path) -> None:
    """Kills it at the first renaming of a file from which on the next repair finds nothing."""
    require("strace")
    data = folder / "data-1"
    damaged = shutil.copytree(data, folder / "damaged")
    command = [binary("highwater-broker"), "repair", "--data-dir", data]
    for count in itertools.count(1):
        kill = f"--inject=/^rename:signal=KILL:when={count}"
        killed = attempt("strace", "-f", "-e/^rename", kill, *command, "--accept-loss", "--yes")
        assert killed.returncode != 0, "it ran to its end"
        if "nothing is lost" in attempt(*command).stdout:
            return
        shutil.rmtree(data)
        shutil.copytree(damaged, data)


def test_a_repair_that_is_killed_has_fenced_at_a_damaged_coordinator(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        name = "a-long-name" * 20
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": name})
        producer.init_transactions(TIMEOUT_S)
        # So many give the coordinator's log a segment.
        for _ in range(20):
            producer.begin_transaction()
            producer.produce("t", "earlier")
            producer.commit_transaction(TIMEOUT_S)
        producer.begin_transaction()
        for value in ("first", "second", "third"):
            producer.produce("t", value)
            assert producer.flush(TIMEOUT_S) == 0
        broker.stop(1)
        repair(tmp_path)
        for content in (b"second", name.encode()):
            overwrite(tmp_path, content)
        kill_repair_once_no_loss_is_left(tmp_path)
        broker.start(1)
        with pytest.raises(KafkaException, match=r"FENCED|PRODUCER"):
            producer.commit_transaction(TIMEOUT_S)


def test_committed_records_follow_an_abort_whose_marker_is_lost(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        Client(broker.bootstrap).transact("t", ["first", "aborted", "second"])
        broker.stop(1)
        give_up(tmp_path, ABORT_MARKER)
        broker.start(1)
        assert committed(broker) == ["first", "second"]


def test_reading_ends_behind_records_that_a_repair_gave_up(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        for line in ("kept\n", "lost\n"):
            broker.cli("produce t", line)
        broker.stop(1)
        give_up(tmp_path, b"lost")
        broker.start(1)
        assert committed(broker) == ["kept"]


def test_the_last_records_are_counted_without_holes_and_transaction_markers(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("topic create t")
        for lines in ("old\nkept\n", "lost\n" * 5):
            broker.cli("produce t --compression none", lines)
        Client(broker.bootstrap).transact("t", ["first", "aborted", "second"])
        broker.stop(1)
        give_up(tmp_path, b"lost")
        broker.start(1)
        broker.cli("group seek g --topics t --to -3")
        assert broker.cli("consume t -g g -e").split() == ["kept", "first", "second"]
        broker.cli("topic trim t --before -3")
        assert committed(broker) == ["kept", "first", "second"]
