"""Measures the CPU time of HTTP requests and commands, beside kcat doing the same work.

See docs/reference/benchmarks.md.
"""

import csv
import json
import random
import shlex
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection
from itertools import batched
from pathlib import Path
from typing import Any

import duckdb

from benchmarks.compare import client_cpu_seconds, in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import Figure, report
from harness.brokers import binary
from harness.processes import ENVIRONMENT, Process, free_address
from harness.rdkafka import unique_name

# Records and topics. The larger input shows whether a cost grows faster than its input.
SIZES = [(10_000, 200), (100_000, 2000)]
PARTITIONS = 12
# Of the records, this fraction is sent where each record costs a request or a process.
ONE_BY_ONE = 100
AIRPORTS = ["JFK", "LGA", "EWR", "MIA", "ORD", "ATL", "LAX", "SFO", "BOS", "DEN"]
NUMBERS = ["dep_time", "sched_dep_time", "dep_delay", "arr_time", "sched_arr_time", "arr_delay"]
# About a tenth of the flights match.
CONDITION = "carrier = 'UA' AND dep_delay >= 1400"

Work = Callable[[], object]


def flights(count: int) -> list[dict[str, object]]:
    """Made-up flights, of about 300 bytes each as JSON. Every run has the same."""
    rng = random.Random(0)
    return [
        {
            "year": 2013,
            "month": rng.randint(1, 12),
            "day": rng.randint(1, 28),
            **{name: rng.randint(0, 2359) for name in NUMBERS},
            "carrier": rng.choice(["AA", "UA", "DL", "B6"]),
            "flight": rng.randint(1, 5000),
            "tailnum": f"N{rng.randint(10_000, 99_999)}",
            "origin": rng.choice(AIRPORTS),
            "dest": rng.choice(AIRPORTS),
            "air_time": rng.randint(30, 600),
            "distance": rng.randint(100, 5000),
            "time_hour": f"2013-01-01T{rng.randint(0, 23):02}:00:00Z",
        }
        for _ in range(count)
    ]


@dataclass
class Broker:
    process: Process
    grpc: str
    kafka: str
    web: str
    http: str

    def cpu_seconds(self) -> float:
        """Reads the process's CPU clock, because /proc counts in steps of 10 ms."""
        clock_id = (~self.process.pid << 3) | 2
        return time.clock_gettime(clock_id)

    def highwater(self, arguments: str, stdin: Path | None = None) -> None:
        execute(f"{binary('highwater')} --brokers {self.grpc} {arguments}", stdin)

    def kcat(self, arguments: str, stdin: Path | None = None) -> None:
        execute(f"kcat -q -b {self.kafka} {arguments}", stdin)

    def filter_with_duckdb(self, database: duckdb.DuckDBPyConnection, folder: Path) -> None:
        fetched, matches = folder / "fetched.json", folder / "matches.json"
        with fetched.open("w") as file:
            command = f"kcat -q -b {self.kafka} -C -t flights -e"
            subprocess.run(command.split(), stdout=file, check=True)
        query = f"FROM read_json('{fetched}') WHERE {CONDITION}"
        database.execute(f"COPY ({query}) TO '{matches}'")

    def copy_with_kcat(self) -> None:
        kcat = ["kcat", "-q", "-b", self.kafka, "-K", "\t"]
        reading = [*kcat, "-C", "-t", "flights", "-e"]
        with subprocess.Popen(reading, stdout=subprocess.PIPE) as reader:
            subprocess.run([*kcat, "-P", "-t", "sink"], stdin=reader.stdout, check=True)
        assert reader.returncode == 0

    def read_pages(self, limit: int, expected: int) -> None:
        page: dict[str, Any] = {"is_complete": False}
        received = 0
        with closing(HTTPConnection(self.web)) as connection:
            while not page["is_complete"]:
                cursor = f"&cursor={page['cursor']}" if "cursor" in page else ""
                page = ask(connection, "GET", f"flights/records?limit={limit}{cursor}")
                received += len(page["records"])
        assert received == expected

    def post(self, lines: list[str], per_request: int) -> None:
        with closing(HTTPConnection(self.web)) as connection:
            for some in batched(lines, per_request, strict=True):
                ask(connection, "POST", "sink/records?objects=values", "".join(some))

    def compare(
        self, name: str, pairs: int, ours: Work, baseline: Work, counts_this_process: bool = False
    ) -> Figure:
        def cpu_seconds() -> float:
            own = time.process_time() if counts_this_process else 0
            return self.cpu_seconds() + client_cpu_seconds() + own

        def measure(work: Work) -> str:
            before = cpu_seconds()
            work()
            return json.dumps({"seconds": cpu_seconds() - before})

        runs = in_turn(pairs, lambda: measure(ours), lambda: measure(baseline))
        return paired(f"{name}, CPU ms", runs, "seconds", unit=0.001)


def execute(command: str, stdin: Path | None = None) -> None:
    with (stdin or Path("/dev/null")).open() as file:
        done = subprocess.run(
            shlex.split(command), stdin=file, capture_output=True, env=ENVIRONMENT, check=False
        )
    assert done.returncode == 0, f"{command[:200]} failed:\n{done.stderr.decode()}"


def ask(connection: HTTPConnection, method: str, path: str, body: str = "") -> dict[str, Any]:
    headers = {"Content-Type": "application/json"} if body else {}
    connection.request(method, f"/api/v1/topics/{path}", body or None, headers)
    response = connection.getresponse()
    document: dict[str, Any] = json.load(response)
    assert response.status == HTTPStatus.OK, document
    return document


@contextmanager
def started(folder: Path, *settings: str) -> Iterator[Broker]:
    grpc, kafka, web, http = (free_address() for _ in range(4))
    flags = (
        f"--data-dir {folder}/data --listen {grpc} --kafka-listen {kafka} "
        f"--http-listen {http} --peer-listen {free_address()} "
        f"--set server.web.address={web}"
    )
    flags += "".join(f" --set {setting}" for setting in settings)
    with Process(folder / "broker.log", binary("highwater-broker"), *flags.split()) as process:
        process.wait_for_output("ready 127.0.0.1:")
        yield Broker(process, grpc, kafka, web, http)


def with_records(broker: Broker, folder: Path, pairs: int, count: int) -> Iterator[Figure]:
    rows = flights(count)
    lines = [json.dumps(row) + "\n" for row in rows]
    few_lines = lines[: count // ONE_BY_ONE]
    as_json, as_csv, few = folder / "flights.json", folder / "flights.csv", folder / "few.json"
    as_json.write_text("".join(lines))
    few.write_text("".join(few_lines))
    with as_csv.open("w") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)
    broker.highwater(f"topic create flights sink -p {PARTITIONS}")
    broker.highwater("produce flights --format json --key-field tailnum", as_json)

    for limit in (100, 1000):
        yield broker.compare(
            f"HTTP, {count:,} records in pages of {limit:,}",
            pairs,
            partial(broker.read_pages, limit, count),
            lambda: broker.kcat("-C -t flights -e -J"),
        )
    one_by_one = "-X batch.num.messages=1 -X max.in.flight=1 -X linger.ms=0"
    yield broker.compare(
        f"HTTP, {len(few_lines):,} requests of one record",
        pairs,
        lambda: broker.post(few_lines, 1),
        lambda: broker.kcat(f"-P -t sink -p 0 {one_by_one}", few),
    )
    yield broker.compare(
        f"HTTP, {count:,} records in requests of 1,000",
        pairs,
        lambda: broker.post(lines, 1000),
        lambda: broker.kcat("-P -t sink", as_json),
    )
    yield broker.compare(
        f"`produce --format csv`, {count:,} rows",
        pairs,
        lambda: broker.highwater("produce sink --format csv", as_csv),
        lambda: broker.kcat("-P -t sink", as_json),
    )
    yield from filtering_and_copying(broker, folder, pairs, count)

    def work_off() -> None:
        broker.highwater("group seek workers --queue --to start --topics jobs")
        broker.highwater("queue work workers jobs -e -- true")

    broker.highwater("topic create jobs -p 1")
    broker.highwater("produce jobs", few)
    yield broker.compare(
        f"`queue work -- true`, {len(few_lines):,} jobs",
        pairs,
        work_off,
        lambda: execute(r"xargs -d '\n' -n 1 true", few),
    )


def filtering_and_copying(broker: Broker, folder: Path, pairs: int, count: int) -> Iterator[Figure]:
    # DuckDB runs in this process, so that the baseline does not pay for starting Python.
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        yield broker.compare(
            f"`consume -e --where`, {count:,} records",
            pairs,
            lambda: broker.highwater(f'consume flights -e --where "{CONDITION}"'),
            lambda: broker.filter_with_duckdb(database, folder),
            counts_this_process=True,
        )
    yield broker.compare(
        f"`copy -e`, {count:,} records",
        pairs,
        lambda: broker.highwater(f"copy flights sink -e -g {unique_name()}"),
        broker.copy_with_kcat,
    )


def with_topics(broker: Broker, pairs: int, count: int) -> Iterator[Figure]:
    names = [f"topic-{number}" for number in range(count)]
    broker.highwater(f"topic create {' '.join(names)} -p 1")

    def sample(times: int) -> None:
        for _ in range(times):
            broker.kcat("-L")
            broker.kcat("-Q " + " ".join(f"-t {name}:0:-1" for name in names))

    commands: dict[str, Work] = {
        # It takes two samples, to compute rates.
        "top --once": lambda: sample(2),
        "topic describe": lambda: sample(1),
        "topic list": lambda: broker.kcat("-L"),
    }
    for command, baseline in commands.items():
        arguments = f"{command} {' '.join(names)}" if command == "topic describe" else command
        yield broker.compare(
            f"`{command}`, {count:,} topics", pairs, partial(broker.highwater, arguments), baseline
        )


def figures(pairs: int) -> Iterator[Figure]:
    for records, topics in SIZES:
        with scratch() as folder, started(folder) as broker:
            yield from with_records(broker, folder, pairs, records)
        with scratch() as folder, started(folder) as broker:
            yield from with_topics(broker, pairs, topics)


if __name__ == "__main__":
    report(figures(int(sys.argv[1])))
