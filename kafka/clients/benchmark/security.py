"""Measures what TLS, logins and rules cost: see docs/benchmarks.md."""

import json
import sys
import tempfile
import threading
import time
from pathlib import Path

from confluent_kafka import Producer

from benchmark.compare import report, spread
from harness.brokers import Highwater, binary
from harness.processes import INSTALLED, Process, run
from harness.secured import Secured

SETTINGS: dict[str, object] = {"storage.journal_file_bytes": 32 << 20}
CREATE = "topic create load -c retention.bytes=256MiB -c segment.bytes=32MiB"
BENCH = "bench {} --topic load --duration 1s --warmup 200ms --format json"
LOGINS = 200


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
    cli(broker, "admin", "grant app read,write,create topic load")


def compare(plain: Highwater, broker: Secured, process: Process, pairs: int) -> None:
    """No rule is looked at for an administrator."""
    for verb in ("produce", "consume"):
        bench = f"{BENCH.format(verb)} --broker-pid {process.pid}"
        outputs = []
        for _ in range(1 + pairs):
            outputs += [cli(broker, "app", bench), cli(broker, "admin", bench), plain.cli(bench)]
        runs = [json.loads(output) for output in outputs[3:]]
        speeds = [one["megabytes_per_second"] for one in runs]
        report(f"{verb}, MB/s with TLS and a login, and without", speeds[0::3], speeds[2::3])
        costs = [one["broker_cpu_seconds_per_gb"] for one in runs]
        report(f"{verb}, broker s/GB with 10,000 rules, and without", costs[0::3], costs[1::3])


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


def main(folder: Path, pairs: int) -> None:
    broker = Secured(folder / "secured")
    with Highwater(folder, settings=SETTINGS) as plain, broker.running(SETTINGS) as process:
        plain.cli(CREATE)
        cli(broker, "admin", CREATE)
        add_rules(broker)
        earlier = process.cpu_seconds()
        for _ in range(LOGINS):
            cli(broker, "app", "whoami")
        print(f"broker ms for a whoami: {(process.cpu_seconds() - earlier) * 1000 / LOGINS:.2f}")
        compare(plain, broker, process, pairs)
        print(f"revocation, ms: {spread([revocation_ms(broker) for _ in range(20)])}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        main(Path(scratch), int(sys.argv[1]))
