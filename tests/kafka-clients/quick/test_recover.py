"""What `cluster recover` keeps of replicas that are behind, or need a `repair`."""

import re
from contextlib import closing, nullcontext, suppress
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness.brokers import Highwater, binary
from harness.damage import (
    are_zeros_noticed,
    committed,
    damage,
    is_stored,
    lose_last_checkpoint,
    repair,
    segment_with,
    zero_from,
    zero_journal_from,
)
from harness.processes import TIMEOUT_S, Process, wait_for
from harness.recovery import SETTINGS, lose_disks, told

# A log gets its first segment only when it has 4 KiB.
LONG = "first" * 1000


def test_a_replica_is_kept_although_its_rebuild_has_begun(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 2,3,1 --wait")
        for value in (LONG, "second", "third"):
            cluster.cli("produce t --compression none", f"{value}\n")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-1", b"third"))
        cluster.kill(1)
        damage(tmp_path, b"second")
        # Its disk counts as full, so the rebuild copies nothing.
        cluster.configure(1, {"storage.min_free_bytes": 1 << 40})
        cluster.start(1)
        told(cluster, "cluster health", "is being replaced by a new one")
        lose_disks(cluster, tmp_path, 2, 3)

        log = told(cluster, "cluster recover t --dry-run", r"(?<=log )\d+(?= on broker 1)")
        cluster.stop(1)
        assert "are lost" in repair(tmp_path, "--include-replicated", "--log", log)
        cluster.configure(1, {})
        cluster.start(1)
        told(cluster, "cluster recover t --dry-run", "the replica that a rebuild was replacing")
        [recovered] = cluster.cli_json("cluster recover t --yes")
        assert (recovered["survivor"], recovered["log_end_offset"]) == (1, 3)
        cluster.cli("produce t", "last\n")
        wait_for("the move", lambda: cluster.attempt("topic alter t -r 3 --wait").returncode == 0)
        cluster.cli("cluster transfer-leader t 0 --to 3")
        assert committed(cluster) == [LONG, "third", "last"]


@pytest.mark.parametrize(
    ("lost", "is_repaired_first"),
    [(LONG, False), ("second", False), ("second", True)],
    ids=["first", "second", "second-repaired-first"],
)
def test_a_failed_replica_is_kept_whether_its_repair_or_the_recovery_comes_first(
    tmp_path: Path, lost: str, is_repaired_first: bool
) -> None:
    with Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 3,1,2 --wait")
        for value in (LONG, "second"):
            cluster.cli("produce t --compression none", f"{value}\n")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"second"))
        cluster.stop(2)
        cluster.cli("produce t --compression none", "third\n")
        lose_disks(cluster, tmp_path, 3)
        cluster.kill(1)
        log = damage(tmp_path, lost.encode())
        if is_repaired_first:
            assert "will not vote" in repair(tmp_path, "--include-replicated", "--log", log)
        cluster.start(1, 2)
        # Brokers 1 and 2 would be a majority if the repaired replica had its vote.
        told(cluster, "cluster recover t --dry-run", f"log {log} on broker 1(?s:.*)--keep")
        refused = cluster.attempt("cluster recover t --yes --keep 999")
        assert (refused.returncode, "log 999 is no replica" in refused.stderr) == (1, True), refused

        [planned] = cluster.cli_json(f"cluster recover t --dry-run --keep {log}")
        assert (planned["survivor"], planned["needs_repair"]) == (1, not is_repaired_first)
        recovery = cluster.attempt(f"cluster recover t --yes --keep {log}")
        assert re.search(r"not used.*\n.*log \d+ on broker 2 ", recovery.stderr), recovery
        if not is_repaired_first:
            assert re.search(r"cannot read too \(.*\.segment", recovery.stderr), recovery
            told(cluster, "cluster health", f"--include-replicated --log {log}")
            assert "first run the repair" in cluster.attempt("topic alter t -r 3").stderr
            cluster.stop(1)
            repair(tmp_path, "--include-replicated", "--log", log)
            cluster.start(1)
        wait_for("the move", lambda: cluster.attempt("topic alter t -r 3 --wait").returncode == 0)
        cluster.cli("produce t", "last\n")
        kept = [it for it in (LONG, "second", "third", "last") if it != lost]
        for leader in (3, 2, 1):
            cluster.cli(f"cluster transfer-leader t 0 --to {leader}")
            assert committed(cluster) == kept
        assert int(cluster.cli("consume t -e -o -1 -f %o")) > 10**12
        told(cluster, "cluster health", r"warning +2 +UNKNOWN_REPLICA")
        assert len(list(tmp_path.glob("data-2/topics/*/0-*"))) == 2


def test_a_replica_that_ends_earlier_is_kept_if_it_is_chosen(tmp_path: Path) -> None:
    with Highwater(tmp_path, 4, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 4")
        cluster.cli("cluster move t 0 --to 1,2,3,4 --wait")
        cluster.cli("produce t --compression none", "first\n")
        wait_for("its copy", lambda: is_stored(tmp_path / "data-2", b"first"))
        cluster.stop(2)
        cluster.cli("produce t", "second\n")
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.stop(1)
        cluster.start(1, 2)

        log = told(cluster, "cluster recover t --dry-run", r"(?<=log )\d+(?= on broker 2)")
        other = told(cluster, f"cluster recover t --dry-run --keep {log}", r"\d+(?= on broker 1)")
        told(cluster, f"cluster recover t --yes --keep {log} --keep {other}", "is the second")
        [recovered] = cluster.cli_json(f"cluster recover t --yes --keep {log}")
        assert (recovered["survivor"], recovered["lossless"]) == (2, False)
        cluster.cli("produce t", "last\n")
        assert committed(cluster) == ["first", "last"]


@pytest.mark.parametrize("next_one", ["is kept", "is lost", "is committing", "begins later"])
def test_an_aborted_transaction_is_not_committed_with_the_next_one(
    tmp_path: Path, next_one: str
) -> None:
    with Highwater(tmp_path, 5, {**SETTINGS, "groups.coordinators": 1}, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 3,4,2 --wait")
        settings = {"transactional.id": "x", "transaction.timeout.ms": 600_000}
        producer = Producer({"bootstrap.servers": cluster.bootstrap, **settings})
        producer.init_transactions(TIMEOUT_S)
        cluster.cli("cluster move __consumer_groups 0 --to 1,5,3 --wait")
        for value in (b"aborted", b"next"):
            producer.begin_transaction()
            if value == b"next" and next_one == "begins later":
                break
            producer.produce("t", value)
            assert producer.flush(TIMEOUT_S) == 0
            if value == (b"next" if next_one == "is kept" else b"aborted"):
                wait_for("its copy", partial(is_stored, tmp_path / "data-2", value))
                cluster.stop(2)
            if value == b"aborted":
                producer.abort_transaction(TIMEOUT_S)
                wait_for("the abort", lambda: not cluster.cli_json("transaction list"))
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.start(2)
        if next_one == "is committing":
            with suppress(KafkaException):
                producer.commit_transaction(1)
            told(cluster, "transaction list", "committing")

        fate = "the recovery aborts it" if next_one == "is kept" else "aborted"
        told(cluster, "cluster recover t --dry-run", rf"t +0 +x +\d+ .*{fate}")
        [recovered] = cluster.cli_json("cluster recover t --yes")
        unseen = [it["fate"] for it in recovered["transactions"] if it["first_offset"] is None]
        assert recovered["has_all_transactions"]
        assert unseen == {"is lost": ["open"], "is committing": ["committed"]}.get(next_one, [])
        if next_one == "begins later":
            producer.produce("t", b"next")
        is_cut = next_one in ("is kept", "is lost")
        with pytest.raises(KafkaException, match="FENCED") if is_cut else nullcontext():
            producer.commit_transaction(TIMEOUT_S)
        cluster.cli("produce t", "last\n")
        wait_for("its end", lambda: "last" in committed(cluster))
        assert committed(cluster) == (["next", "last"] if next_one == "begins later" else ["last"])


def test_a_coordinator_that_was_away_aborts_what_the_recovery_has_cut(tmp_path: Path) -> None:
    with Highwater(tmp_path, 5, {**SETTINGS, "groups.coordinators": 1}, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 3,4,2 --wait")
        settings = {"bootstrap.servers": cluster.bootstrap, "transaction.timeout.ms": 600_000}
        cut, whole = (Producer({**settings, "transactional.id": it}) for it in ("cut", "whole"))
        for producer in (cut, whole):
            producer.init_transactions(TIMEOUT_S)
            producer.begin_transaction()
        cluster.cli("topic create other -r 1")
        cluster.cli("cluster move other 0 --to 1 --wait")
        cluster.cli("cluster move __consumer_groups 0 --to 5,1,3 --wait")
        cluster.stop(2)
        for producer, topic in ((cut, "t"), (cut, "other"), (whole, "other")):
            producer.produce(topic, b"cut" if producer is cut else b"whole")
            assert producer.flush(TIMEOUT_S) == 0
        cluster.stop(5)
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.start(2)
        told(cluster, "cluster recover t --dry-run", r"(?s)t +0 +3,4,2.*does not respond")
        cluster.cli("cluster recover t --yes")
        told(cluster, "topic explain other", "at offset 0 for a transaction that no coordinator")
        cluster.start(5)

        with pytest.raises(KafkaException, match="FENCED"):
            cut.commit_transaction(TIMEOUT_S)
        whole.produce("t", b"whole")
        whole.commit_transaction(TIMEOUT_S)
        for topic in ("t", "other"):
            assert wait_for("its records", partial(committed, cluster, topic)) == ["whole"]


def test_a_coordinator_without_a_leader_hides_no_transaction_of_another(tmp_path: Path) -> None:
    with Highwater(tmp_path, 4, {**SETTINGS, "groups.coordinators": 2}, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        settings = {"transactional.id": "x", "transaction.timeout.ms": 600_000}
        producer = Producer({"bootstrap.servers": cluster.bootstrap, **settings})
        producer.init_transactions(TIMEOUT_S)
        # The second one coordinates `x`.
        cluster.cli("cluster move __consumer_groups 0 --to 3,4,1 --wait")
        cluster.cli("cluster move __consumer_groups 1 --to 1,2,3 --wait")
        cluster.cli("cluster move t 0 --to 3,4,2 --wait")
        cluster.stop(2)
        producer.begin_transaction()
        producer.produce("t", b"lost")
        assert producer.flush(TIMEOUT_S) == 0
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.start(2)
        told(cluster, "cluster recover t --dry-run", r"(?s)not respond.*t +0 +x +the recovery")


def test_a_transaction_whose_staged_offsets_are_all_lost_is_listed(tmp_path: Path) -> None:
    with Highwater(tmp_path, 5, {**SETTINGS, "groups.coordinators": 2}, seeds=1) as cluster:
        cluster.cli("topic create t")
        settings = {"bootstrap.servers": cluster.bootstrap}
        own = {"transactional.id": "x", "transaction.timeout.ms": 600_000}
        producer = Producer({**settings, **own})
        producer.init_transactions(TIMEOUT_S)
        # The first one coordinates `g`, the second one `x`.
        cluster.cli("cluster move __consumer_groups 0 --to 3,4,2 --wait")
        cluster.cli("cluster move __consumer_groups 1 --to 1,5,3 --wait")
        refused = cluster.attempt("cluster move __consumer_groups 1 --to 1,5,3,2")
        assert "the cluster chooses their number" in refused.stderr, refused
        with closing(Consumer({**settings, "group.id": "g"})) as consumer:
            group = consumer.consumer_group_metadata()
        cluster.stop(2)
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition("t", 0, 7)], group, TIMEOUT_S)
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.start(2)
        listed = r"__consumer_groups +0 +x +the recovery aborts it"
        told(cluster, "cluster recover __consumer_groups --dry-run", listed)


def test_a_commit_that_the_kept_replica_has_whole_is_not_listed(tmp_path: Path) -> None:
    with Highwater(tmp_path, 5, {**SETTINGS, "groups.coordinators": 1}, seeds=1) as cluster:
        for topic, brokers in (("t", "3,4,2"), ("other", "4")):
            cluster.cli(f"topic create {topic} -r {brokers.count(',') + 1}")
            cluster.cli(f"cluster move {topic} 0 --to {brokers} --wait")
        settings = {"transactional.id": "x", "transaction.timeout.ms": 600_000}
        producer = Producer({"bootstrap.servers": cluster.bootstrap, **settings})
        producer.init_transactions(TIMEOUT_S)
        cluster.cli("cluster move __consumer_groups 0 --to 1,5,2 --wait")
        producer.begin_transaction()
        for topic in ("t", "other"):
            producer.produce(topic, b"whole")
        assert producer.flush(TIMEOUT_S) == 0
        cluster.kill(4)
        producer.commit_transaction(TIMEOUT_S)
        wait_for("its marker", lambda: committed(cluster))
        cluster.kill(3)

        def listed() -> list[tuple[bool, list[object]]]:
            planned = cluster.cli_json("cluster recover t --dry-run")
            return [(it["has_all_transactions"], it["transactions"]) for it in planned]

        wait_for("a list without it", lambda: listed() == [(True, [])])
        told(cluster, "transaction list", "committing")


def test_the_apps_whose_state_offsets_or_results_go_back_are_named(tmp_path: Path) -> None:
    with Highwater(tmp_path, 4, {**SETTINGS, "groups.coordinators": 1}, seeds=1) as cluster:
        # The kept coordinator knows the group of `c`, and would not know later ones.
        hit = {"a-sum-state": ["a"], "out": ["b"], "__consumer_groups": ["a", "b", "c", "d"]}
        hit |= {"d-dead": [], "floor-plan": [], "in": []}
        for topic in ("a-plan", "b-plan", "c-plan", "d-plan", "b-watermarks.out"):
            cluster.cli(f"topic create {topic} -r 1 -c owner={topic[0]}")
            cluster.cli(f"cluster move {topic} 0 --to 1 --wait")
        for topic in ("a-sum-state", "d-dead"):
            cluster.cli(f"topic create {topic} -r 3 -c owner={topic[0]}")
        cluster.cli("topic create in out floor-plan -r 3")
        cluster.cli("group seek c --to start --topics in")
        for topic in hit:
            cluster.cli(f"cluster move {topic} 0 --to 2,3,4 --wait")
        lose_disks(cluster, tmp_path, 3, 4)

        def named() -> dict[str, list[str]]:
            return {it["topic"]: it["apps"] for it in cluster.cli_json("cluster recover --dry-run")}

        wait_for("the apps", lambda: named() == hit)
        told(
            cluster,
            "cluster recover --dry-run",
            "(?s)streams apps: a, b, c, d.*highwater app reset",
        )


def test_an_operator_hears_that_apps_may_be_hidden(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("secret")
    with Highwater(tmp_path, 2, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t a-plan -r 1 -c owner=a")
        cluster.cli("cluster move t 0 --to 2 --wait")
        cluster.cli(f"user create ada --new-password-file {tmp_path}/password")
        cluster.cli("grant ada describe cluster")
        cluster.cli("grant ada describe,describe-configs topic t")
        cluster.stop(2)
        cluster.stop(1)
        cluster.configure(1, {"auth.methods": "scram"})
        cluster.start(1)
        login = f"--user ada --password-file {tmp_path}/password"
        told(cluster, f"cluster recover t --dry-run {login}", "whose topics you may not describe")


def test_a_decommissioning_names_a_move_that_has_no_leader(tmp_path: Path) -> None:
    with Highwater(tmp_path, 5, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 1,4,5 --wait")
        cluster.kill(2)
        cluster.cli("cluster move t 0 --to 1,4,2")
        cluster.kill(4)
        cluster.kill(5)
        warned = "(?s)to or from broker 5: 1 replica.*keep the data directory.*such as t-0"
        told(cluster, "cluster decommission 5 --dry-run", warned)
        told(cluster, "cluster decommission 2 --dry-run", "to or from broker 2: 1 replica")


def test_a_decommissioning_says_that_a_move_waits_for_a_full_disk(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, SETTINGS, seeds=1) as cluster:
        cluster.cli("topic create t -r 1")
        cluster.cli("cluster move t 0 --to 3 --wait")
        cluster.cli("produce t --compression none", f"{LONG}\n")
        cluster.stop(2)
        cluster.configure(2, {"storage.min_free_bytes": 1 << 40})
        cluster.start(2)
        told(cluster, "cluster move t 0 --to 2", "broker 2 gets")
        words = ("--brokers", cluster.grpc, "cluster", "decommission", "3", "--wait")
        with Process(tmp_path / "wait.log", binary("highwater"), *words) as waiting:
            wait_for("the cause", lambda: "Broker 2 has a full disk" in waiting.output())


def test_explain_names_the_transaction_that_readers_wait_for(tmp_path: Path) -> None:
    with Highwater(tmp_path, 1, SETTINGS) as cluster:
        for topic in ("t", "other"):
            cluster.cli(f"topic create {topic}")
        settings = {"bootstrap.servers": cluster.bootstrap, "transaction.timeout.ms": 600_000}
        older, first = (Producer({**settings, "transactional.id": it}) for it in ("older", "first"))
        for producer in (older, first):
            producer.init_transactions(TIMEOUT_S)
            producer.begin_transaction()
        for producer, topic in ((older, "other"), (first, "t"), (older, "t")):
            producer.produce(topic, b"open")
            assert producer.flush(TIMEOUT_S) == 0
        assert told(cluster, "topic explain t", r'(?<=transaction of ")\w+') == "first"
        first.commit_transaction(TIMEOUT_S)
        told(cluster, "topic explain t", 'transaction of "older"')


@pytest.mark.parametrize("is_committed", [False, True])
def test_staged_offsets_whose_end_is_lost_keep_their_own_outcome(
    tmp_path: Path, is_committed: bool
) -> None:
    with Highwater(tmp_path, 5, {**SETTINGS, "groups.coordinators": 2}, seeds=1) as cluster:
        cluster.cli("topic create t -p 2")
        settings = {"bootstrap.servers": cluster.bootstrap}
        producer = Producer({**settings, "transactional.id": "x"})
        producer.init_transactions(TIMEOUT_S)
        # The first one coordinates `g`, the second one `x`.
        cluster.cli("cluster move __consumer_groups 0 --to 3,4,2 --wait")
        cluster.cli("cluster move __consumer_groups 1 --to 1,5,3 --wait")
        with closing(Consumer({**settings, "group.id": "g"})) as consumer:
            group = consumer.consumer_group_metadata()

        def stage(partition: int, metadata: str) -> None:
            producer.begin_transaction()
            offsets = [TopicPartition("t", partition, 7, metadata=metadata)]
            producer.send_offsets_to_transaction(offsets, group, TIMEOUT_S)

        stage(0, "the first")
        wait_for("its copy", partial(is_stored, tmp_path / "data-2", b"the first"))
        cluster.stop(2)
        (producer.commit_transaction if is_committed else producer.abort_transaction)(TIMEOUT_S)
        wait_for("its end", lambda: not cluster.cli_json("transaction list"))
        lose_disks(cluster, tmp_path, 3, 4)
        cluster.start(2)

        told(cluster, "cluster recover __consumer_groups --dry-run", "as its coordinator knows")
        cluster.cli("cluster recover __consumer_groups --yes")
        stage(1, "the next")
        producer.commit_transaction(TIMEOUT_S)
        [described] = cluster.cli_json("group describe g")
        kept = [it["partition"] for it in described["partitions"] if it["committed"] == 7]
        assert kept == ([0, 1] if is_committed else [1])


@pytest.mark.parametrize("change", [None, "topic alter t -r 3", "cluster move t 0 --to 2"])
def test_an_only_replica_goes_on_although_it_has_lost_that_the_others_left(
    tmp_path: Path, change: str | None
) -> None:
    settings = {"cluster.balancing": "off"}
    with Highwater(tmp_path, 3, settings) as cluster:
        data = tmp_path / "data-1"
        cluster.cli("topic create t -r 3")
        cluster.cli("cluster move t 0 --to 1,2,3 --wait")
        cluster.cli("produce t --compression none", f"{LONG}\n")
        cluster.stop(1)
        cluster.start(1)
        cluster.cli("cluster health --wait")
        cluster.cli("produce t --compression none", "second\n")
        cluster.cli("topic alter t -r 1 --wait")
        cluster.cli("produce t --compression none", "third\n")
        wait_for("the mark", lambda: are_zeros_noticed(data, b"third"))
        cluster.kill(1)
        lose_last_checkpoint(data)
        zero_journal_from(data, b"second")
        zero_from(segment_with(data, b"second"), b"second")
        cluster.start(1)

        flags = told(cluster, "cluster health", r"--include-replicated --log \d+")
        cluster.stop(1)
        repair(tmp_path, *flags.split())
        cluster.start(1)
        if change:
            cluster.cli(change)
        for command in ("cluster health", "topic explain t"):
            told(cluster, command, "a repair has given up.*highwater cluster recover t`")
        leaderless = partial(cluster.metric, 1, "highwater_partitions_without_leader")
        wait_for("the metric", lambda: leaderless() == 1)
        [recovered] = cluster.cli_json("cluster recover t --yes")
        assert (recovered["survivor"], recovered["lost"], recovered["lossless"]) == (1, [], False)
        cluster.cli("produce t", "last\n")
        assert leaderless() == 0
        wait_for("the move", lambda: cluster.attempt("topic alter t -r 3 --wait").returncode == 0)
        cluster.cli("cluster transfer-leader t 0 --to 3")
        assert committed(cluster) == [LONG, "last"]
