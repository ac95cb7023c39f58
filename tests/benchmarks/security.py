"""Measures what TLS, logins and rules cost: see docs/reference/benchmarks.md."""

import json
import ssl
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.compare import in_turn, paired
from benchmarks.figures import Figure, report, spread
from benchmarks.scram import log_in, steady_logins, tls_context
from harness.brokers import Highwater, binary
from harness.half_open import half_open_connections
from harness.processes import INSTALLED, Process, run
from harness.secured import Secured

# Retention keeps up with the producer, so that the log reuses its segments.
SETTINGS: dict[str, object] = {
    "storage.journal_file_bytes": 32 << 20,
    "upkeep.retention_check_ms": 50,
}
CREATE = "topic create load -c retention.bytes=256MiB -c segment.bytes=32MiB"
RUN_S = 2
BENCH = f"bench {{}} --topic load --duration {RUN_S}s --warmup 200ms --format json"
STEADY = BENCH.format("produce --rate 5000")
LOGINS = 1000
LOGINS_PER_SECOND = 200


def cli(broker: Secured, user: str, arguments: str) -> str:
    password = broker.folder / "admin/password"
    login = f"--brokers {broker.grpc} --tls-ca {broker.ca} --user {user} --password-file {password}"
    return run(binary("highwater"), *f"{login} {arguments}".split())


def add_rules(broker: Secured) -> None:
    """10,000 rules: 4,000 for the user `app`, the rest for others."""
    cli(broker, "admin", f"user create app --new-password-file {broker.folder}/admin/password")
    for user, count in (("app", 4000), ("second", 3000), ("third", 3000)):
        rule = {"principal": user, "operation": "write", "resource": "topic"}
        rules = [{**rule, "name": f"lo{number}" + "*" * (number % 2)} for number in range(count)]
        (broker.folder / "rules").write_text(json.dumps(rules))
        cli(broker, "admin", f"rules apply {broker.folder}/rules")
    cli(broker, "admin", "grant app read,write topic load")


def cost_of_tls(plain: Highwater, broker: Secured, pairs: int) -> Iterator[Figure]:
    for verb in ("produce", "consume"):
        bench = BENCH.format(verb)
        runs = in_turn(pairs, partial(cli, broker, "app", bench), partial(plain.cli, bench))
        yield paired(
            f"{verb}, MB/s with TLS and a login, and without", runs, "megabytes_per_second"
        )


def cost_of_rules(broker: Secured, process: Process, pairs: int) -> Iterator[Figure]:
    """No rule is looked at for an administrator."""
    for verb in ("produce", "consume"):
        bench = f"{BENCH.format(verb)} --broker-pid {process.pid}"
        runs = in_turn(pairs, *(partial(cli, broker, user, bench) for user in ("app", "admin")))
        name = f"{verb}, broker s/GB with 10,000 rules, and without"
        yield paired(name, runs, "broker_cpu_seconds_per_gb")


def login_cpu_ms(broker: Secured, process: Process, tls: ssl.SSLContext | None) -> float:
    earlier = process.cpu_seconds()
    for _ in range(LOGINS):
        log_in(broker, tls)
    return (process.cpu_seconds() - earlier) * 1000 / LOGINS


def disturb_producer(broker: Secured, process: Process, pairs: int) -> None:
    """A steady producer beside logins and beside half-open connections, against one alone."""
    produce, idle_kib = partial(cli, broker, "admin", STEADY), process.memory_kib()
    rates: list[float] = []
    whoami_ms, added_mib = [], []

    def beside_logins() -> str:
        with steady_logins(broker, LOGINS_PER_SECOND, rates):
            return produce()

    def beside_half_open() -> str:
        with half_open_connections(broker):
            start = time.monotonic()
            cli(broker, "admin", "whoami")
            whoami_ms.append((time.monotonic() - start) * 1000)
            added_mib.append((process.memory_kib() - idle_kib) / 1024)
            return produce()

    for name, disturbed in (("logins", beside_logins), ("half-open connections", beside_half_open)):
        sides = in_turn(pairs, disturbed, produce)
        for rank in ("p50", "p99"):
            title = f"produce, {rank} in ms beside {name}, and alone"
            report([paired(title, sides, "latency_us", rank, unit=1000)])
    print(f"logins a second: {spread(rates)}")
    print(f"beside half-open connections: whoami {spread(whoami_ms)} ms, +{max(added_mib):.0f} MiB")


def revocation_ms(broker: Secured) -> float:
    """From the start of `highwater revoke` until a busy producer is refused."""
    cli(broker, "admin", "grant app write topic load")
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": broker.ca, "log_level": 0}
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "app", "sasl.password": broker.password}
    producer = Producer({"bootstrap.servers": broker.kafka, **tls, **login})

    def passes() -> bool:
        errors = []
        producer.produce("load", "a", on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        return errors[0] is None

    assert passes()
    revoke = threading.Thread(target=cli, args=(broker, "admin", "revoke app write topic load"))
    start = time.monotonic()
    revoke.start()
    while passes():
        pass
    took = time.monotonic() - start
    revoke.join()
    return took * 1000


@contextmanager
def plain_and_secured(folder: Path) -> Iterator[tuple[Highwater, Secured, Process]]:
    broker = Secured(folder / "secured")
    with Highwater(folder, settings=SETTINGS) as plain, broker.running(SETTINGS) as process:
        plain.cli(CREATE)
        cli(broker, "admin", CREATE)
        add_rules(broker)
        yield plain, broker, process


def on_disk(folder: Path, pairs: int) -> None:
    with plain_and_secured(folder) as (plain, broker, process):
        report(cost_of_tls(plain, broker, pairs))
        report(cost_of_rules(broker, process, pairs))
        times = [revocation_ms(broker) for _ in range(20)]
        print(f"revocation, ms: median {statistics.median(times):.0f}, worst {max(times):.0f}")


def in_memory(folder: Path, pairs: int) -> None:
    broker = Secured(folder)
    with broker.running({**SETTINGS, "server.tls.optional": "true"}) as process:
        cli(broker, "admin", CREATE)
        for name, tls in (("without", None), ("with", tls_context(broker))):
            cpu_ms = login_cpu_ms(broker, process, tls)
            print(f"broker ms for a connection and a SCRAM login, {name} TLS: {cpu_ms:.2f}")
        disturb_producer(broker, process, pairs)


if __name__ == "__main__":
    for measure, parent in ((on_disk, INSTALLED), (in_memory, Path("/dev/shm"))):
        with tempfile.TemporaryDirectory(dir=parent) as scratch:
            measure(Path(scratch), int(sys.argv[1]))
