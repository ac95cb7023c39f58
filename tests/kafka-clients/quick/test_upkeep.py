"""The jobs of an operator: growing a cluster, racks, rolling restarts, and what probes say."""

import json
import os
import re
import signal
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.brokers import Highwater, binary
from harness.processes import Process, attempt, run, wait_for
from harness.rdkafka import Client, checked_load, retried


def reasons(cluster: Highwater) -> set[str]:
    return {finding["reason"] for finding in cluster.cli_json("cluster health")["findings"]}


@contextmanager
def growing(
    folder: Path, racks: str, running: int, settings: dict[str, object] | None = None
) -> Iterator[tuple[Highwater, Client]]:
    """A broker for each letter of `racks`. Three are seeds, and the first so many run.

    Without `settings`, the cluster moves nothing unasked.
    """
    cluster = Highwater(folder, len(racks), settings or {"cluster.balancing": "off"}, seeds=3)
    for broker, rack in enumerate(racks, 1):
        cluster.configure(broker, {"rack": rack})
    with ExitStack() as stack:
        stack.push(cluster)
        cluster.start(*range(1, running + 1))
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(running)
        yield cluster, client


def placement(client: Client, topic: str) -> list[list[int]]:
    return [partition.replicas for _, partition in sorted(client.partitions(topic).items())]


def replicas(client: Client, topic: str) -> Counter[int]:
    return Counter(broker for on in placement(client, topic) for broker in on)


def wait_for_rest(cluster: Highwater) -> None:
    def is_at_rest() -> bool:
        planned = cluster.attempt("cluster balance --dry-run --format json")
        return planned.stdout.strip() == "[]" and not cluster.cli_json("cluster moves")

    wait_for("a balanced cluster", is_at_rest)


def test_new_brokers_fill_by_themselves(tmp_path: Path) -> None:
    with growing(tmp_path, "abcde", 3, {"cluster.balance_after_ms": 1000}) as (cluster, client):
        wait_for("balancing", lambda: cluster.cli_json("cluster info")["balancing"])
        topic = client.create_topic(20)
        with checked_load(client, topic):
            # So that no plan is made between the two starts, however busy the machine is.
            cluster.stop(3)
            cluster.start(4, 5)
            cluster.start(3)
            wait_for("even counts", lambda: list(replicas(client, topic).values()) == [12] * 5)
            wait_for_rest(cluster)
        placed = placement(client, topic)
        assert list(Counter(on[0] for on in placed).values()) == [4] * 5

        def deleted() -> int:
            return sum(cluster.process(it).output().count("replica deleted") for it in range(1, 6))

        wait_for("the old replicas to go", lambda: deleted() >= 24)
        assert deleted() == 24, "more than the fewest replicas were copied"


def test_a_dead_rack_is_replaced_unless_paused_and_used_again(tmp_path: Path, group: str) -> None:
    settings: dict[str, object] = {
        "cluster.balance_after_ms": 1000,
        "cluster.replace_dead_after_ms": 3000,
    }
    with growing(tmp_path, "abcab", 5, settings) as (cluster, client):
        topic = client.create_topic(6)
        client.commit(group, topic, 0)
        cluster.cli("cluster health --wait")
        with checked_load(client, topic):
            cluster.cli("cluster balance --pause")
            assert "--resume" in cluster.cli("cluster info")
            cluster.kill(3)
            wait_for(
                "a refusal", lambda: "broker 3 is down" in cluster.attempt("cluster balance").stderr
            )
            assert replicas(client, topic)[3] == 6
            cluster.cli("cluster balance --resume")
            wait_for("the replacement", lambda: replicas(client, topic)[3] == 0)
            wait_for("redundancy", lambda: "UNDER_REPLICATED" not in reasons(cluster))
            cluster.start(3)
            wait_for("the rack's return", lambda: replicas(client, topic)[3] == 6)
            cluster.cli("cluster health --wait")
        assert client.committed(group) == 0


def test_a_broker_whose_seeds_have_all_left_says_so(tmp_path: Path) -> None:
    with growing(tmp_path, "abcd", 4) as (cluster, _):
        cluster.cli("cluster decommission 3 --wait")
        cluster.cli("cluster health --wait")
        cluster.cli("cluster decommission 2 --wait")
        wait_for("the finding alone", lambda: reasons(cluster) == {"SEEDS_GONE"})


def test_three_brokers_grow_to_five_on_request(tmp_path: Path, group: str) -> None:
    with growing(tmp_path, "abcde", 3) as (cluster, client):
        topic = client.create_topic(10)
        client.commit(group, topic, 0)
        with checked_load(client, topic):
            cluster.start(4, 5)
            cluster.cli("cluster health --wait")
            planned = cluster.cli_json("cluster balance --dry-run")
            assert cluster.cli_json("cluster balance") == planned
        assert cluster.cli_json("cluster balance") == []
        moves = [move for move in planned if move["topic"] == topic]
        assert sum(len(set(move["to"]) - set(move["from"])) for move in moves) == 12
        assert "__consumer_groups" in {move["topic"] for move in planned}
        assert client.committed(group) == 0
        assert list(replicas(client, topic).values()) == [6] * 5
        assert list(Counter(on[0] for on in placement(client, topic)).values()) == [2] * 5

        def counted() -> int:
            name = f'highwater_topic_records_total{{topic="{topic}"}}'
            return sum(cluster.metric(it, name, "/metrics/topics") or 0 for it in range(1, 6))

        before = counted()
        assert before <= len(client.read(topic))
        client.produce(topic, "abc")
        assert counted() == before + 3

        cluster.cli("cluster decommission 5 --wait")
        wait_for("no gauge", lambda: cluster.metric(1, 'highwater_peer_up{broker="5"}') is None)


def test_a_broker_without_a_kafka_listener_is_named_and_gets_nothing(tmp_path: Path) -> None:
    with growing(tmp_path, "abcd", 3) as (cluster, client):
        client.create_topic(8)
        cluster.configure(4, {"server.kafka.address": ""})
        cluster.start(4)
        # The other brokers do not count the new one as up yet, so the command has to wait for it.
        assert cluster.cli_json("cluster balance --dry-run") == []
        wait_for("the finding alone", lambda: reasons(cluster) == {"KAFKA_LISTENER_MISSING"})


def test_what_was_made_without_a_rack_is_found_and_spread(tmp_path: Path, group: str) -> None:
    with growing(tmp_path, "aabbc", 4) as (cluster, client):
        topic = client.create_topic(4)
        client.commit(group, topic, 0)
        cluster.start(5)
        wait_for("the finding alone", lambda: reasons(cluster) == {"RACK_EXPOSED"})
        assert (cluster.metric(1, "highwater_rack_exposed_partitions") or 0) > 4
        assert cluster.attempt("cluster may-stop 1 2").returncode == 1
        cluster.cli("cluster balance")
        cluster.cli("cluster health --wait")
        brokers = cluster.cli_json("cluster brokers")
        assert sorted(broker["rack"] for broker in brokers if broker["voter"]) == ["a", "b", "c"]
        crowding = cluster.attempt(f"cluster move {topic} 0 --to 1,2,3 --dry-run")
        assert "most replicas in one rack" in crowding.stderr
        for rack in [(1, 2), (3, 4), (5,)]:
            cluster.cli(f"cluster may-stop {' '.join(map(str, rack))} --wait")
            for broker in rack:
                cluster.kill(broker)
            client.produce(topic, map(str, range(20)))
            cluster.cli(f"topic create without-{rack[0]} -r 1")
            cluster.start(*rack)


def test_a_rolling_restart_waits_for_redundancy(tmp_path: Path) -> None:
    with growing(tmp_path, "abc", 3) as (cluster, client):
        topic = client.create_topic(3)
        with checked_load(client, topic):
            for broker in (1, 2, 3):
                assert cluster.cli(f"cluster may-stop {broker} --wait") == "yes\n"
                cluster.stop(broker)
                other = broker % 3 + 1
                refused = cluster.attempt(f"cluster may-stop {other}")
                assert (refused.returncode, refused.stdout) == (1, "no\n")
                assert f"on broker {broker} is down" in refused.stderr
                assert cluster.get(other, "/may-stop")[0] == 503
                cluster.start(broker)
        wait_for("readiness", lambda: cluster.get(3, "/readyz")[0] == 200)
        wait_for("permission", lambda: cluster.get(1, "/may-stop") == (200, "may stop\n"))
        cluster.stop(1)
        wait_for(
            "a refusal", lambda: "broker 1 is down" in cluster.attempt("cluster balance").stderr
        )
        assert cluster.attempt("cluster health --wait --timeout 1s").returncode == 1


def test_a_broker_in_maintenance_leads_nothing_even_after_a_restart(
    tmp_path: Path, group: str
) -> None:
    with growing(tmp_path, "abc", 3) as (cluster, client):
        topic = client.create_topic(6)
        client.commit(group, topic, 0)
        cluster.cli("cluster health --wait")
        cluster.cli("cluster maintenance off 1")
        assert cluster.attempt("cluster maintenance on 9").returncode == 1
        broker = retried(lambda: cluster.cli_json("cluster info")["controller"] or 0)
        cluster.cli("topic create alone -r 1 -p 3")
        with checked_load(client, topic):
            begun = cluster.attempt(f"cluster maintenance on {broker}")
            assert (begun.returncode, "without another replica" in begun.stderr) == (0, True)
            wait_for("another", lambda: cluster.cli_json("cluster info")["controller"] != broker)
            cluster.cli(f"cluster may-stop {broker} --wait")
            cluster.stop(broker)
            cluster.start(broker)
            cluster.cli("cluster health --wait")
        listed = cluster.cli_json("cluster brokers")
        assert [it["broker"] for it in listed if it["maintenance"]] == [broker]
        retried(lambda: broker not in {it.leader for it in client.partitions(topic).values()})
        transfer = f"cluster transfer-leader {topic} 0 --to {broker}"
        assert "is in maintenance" in cluster.attempt(transfer).stderr
        cluster.cli(f"cluster maintenance off {broker}")
        wait_for("a transfer", lambda: cluster.attempt(transfer).returncode == 0)


def test_a_broker_is_not_ready_before_it_has_caught_up(tmp_path: Path) -> None:
    with growing(tmp_path, "abc", 3) as (cluster, client):
        topic = client.create_topic()
        cluster.stop(3)
        client.produce(topic, "abc")
        cluster.configure(3, {"storage.min_free_bytes": 1 << 50})

        def stays_behind() -> bool:
            # For its first seconds a record is not missed.
            cluster.start(3)
            status, text = cluster.get(3, "/readyz")
            cluster.stop(3)
            return status == 503 and "catching up" in text

        wait_for("a start that is not ready", stays_behind)
        cluster.configure(3, {})
        cluster.start(3)
        wait_for("readiness", lambda: cluster.get(3, "/readyz")[0] == 200)


def test_the_probe_asks_its_own_broker(tmp_path: Path) -> None:
    made = run(binary("highwater"), "tls", "dev-ca", tmp_path / "tls", "--format=json")
    files = json.loads(made)["brokers"][0]
    tls = {f"server.tls.{key}": files[key] for key in ("certificate", "key")}
    for number, settings in enumerate([{}, {**tls, "server.http.tls": "true"}]):
        (folder := tmp_path / str(number)).mkdir()
        broker = Highwater(folder, settings=settings)
        flags = [f"--set={key}={value}" for key, value in settings.items()]
        probe = binary("highwater-broker"), "probe", "--http-listen", broker.address("http", 1)
        with broker:
            assert run(*probe, *flags).startswith("ready\n")
        absent = attempt(*probe, *flags)
        assert (absent.returncode, "no broker responds" in absent.stderr) == (1, True)


def test_a_hangup_reads_the_live_keys_again(tmp_path: Path) -> None:
    config = tmp_path / "broker.toml"
    config.write_text('log.level = "warn"\n')
    flags = ["--data-dir", tmp_path / "data", "--config", config]
    flags += [f"--{name}=127.0.0.1:0" for name in ("listen", "peer-listen", "http-listen")]
    with Process(tmp_path / "broker.log", binary("highwater-broker"), *flags) as broker:
        broker.wait_for_output("ready 127.0.0.1:")
        config.write_text("log.level = \n")
        os.kill(broker.pid, signal.SIGHUP)
        broker.wait_for_output("the configuration is not read again")
        assert " INFO highwater" not in broker.output()
        config.write_text('log.level = "info"\ntopics.default_partitions = 2\nrack = "a"\n')
        os.kill(broker.pid, signal.SIGHUP)
        broker.wait_for_output('these keys need a restart keys="rack"')
        address = re.findall(r"ready (127\S+)", broker.output())[0]
        highwater = [binary("highwater"), "--brokers", address]
        run(*highwater, "topic", "create", "t")
        broker.wait_for_output("topic created")
        assert "partitions=2" in broker.output()
        shown = run(*highwater, "cluster", "config", "get", "topics.default_partitions")
        assert f"{config}:2" in shown


def test_an_unused_partition_can_be_handed_to_its_only_replica(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3) as cluster:
        cluster.cli("topic create t -p 3 -r 1")
        for it in cluster.cli_json("topic describe t")[0]["partitions"]:
            cluster.cli(f"cluster transfer-leader t {it['partition']} --to {it['leader']}")
