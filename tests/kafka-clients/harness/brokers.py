"""Clusters of Highwater, and an Apache Kafka to compare with."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, Self

from harness.java import java
from harness.processes import TIMEOUT_S, Process, attempt, free_address, run

SMALL_FILES = {
    "storage.min_free_bytes": 64 << 20,
    "storage.reserve_bytes": 1 << 20,
    "storage.journal_file_bytes": 4 << 20,
}


def binary(name: str) -> Path:
    return Path(os.environ["BINARIES"]) / name


class Highwater:
    """Processes of `highwater-broker` with the ids 1 to `size`, which run inside of `with`."""

    def __init__(
        self,
        folder: Path,
        size: int = 1,
        settings: dict[str, Any] | None = None,
        seeds: int | None = None,
    ) -> None:
        """The first so many `seeds` found the cluster; by default all."""
        self._seeds = seeds
        self._folder = folder
        self._settings = settings or {}
        self._ids = range(1, size + 1)
        self._addresses = {
            listener: {broker: free_address() for broker in self._ids}
            for listener in ("kafka", "client", "peer", "http")
        }
        self._processes: dict[int, Process] = {}
        self._own_settings: dict[int, dict[str, object]] = {}
        self._programs: dict[int, Path] = {}
        self.bootstrap = ",".join(self._addresses["kafka"].values())
        self.grpc = ",".join(self._addresses["client"].values())

    def __enter__(self) -> Self:
        with ExitStack() as on_failure:
            on_failure.push(self)
            self.start(*self._ids)
            on_failure.pop_all()
        return self

    def __exit__(self, *failure: object) -> None:
        for process in self._processes.values():
            process.__exit__(*failure)
        for log in self._folder.glob("broker-*.log"):
            assert not re.findall(r"panicked at.*\n.*", log.read_text()), log

    def configure(self, broker: int, settings: dict[str, object]) -> None:
        """Gives one broker further settings for its next starts."""
        self._own_settings[broker] = settings

    def install(self, broker: int, program: Path) -> None:
        """Gives one broker another `highwater-broker` for its next starts."""
        self._programs[broker] = program

    def start(self, *brokers: int) -> None:
        self.launch(*brokers)
        for broker in brokers:
            self._processes[broker].wait_for_output("ready 127.0.0.1:")

    def launch(self, *brokers: int) -> None:
        """Starts the processes, and does not wait until they are ready."""
        for broker in brokers:
            program = self._programs.get(broker, binary("highwater-broker"))
            settings = self._settings_of(broker)
            if program != binary("highwater-broker"):
                # The last release refuses this key, which it does not know.
                del settings["groups.revocation_delay_ms"]
            flags = [f"--set={key}={value}" for key, value in settings.items()]
            log = self._folder / f"broker-{broker}.log"
            self._processes[broker] = Process(log, program, *flags)

    def stop(self, broker: int) -> None:
        self._processes[broker].stop()

    def kill(self, broker: int) -> None:
        self._processes[broker].assert_running()
        self._processes[broker].kill()

    def address(self, listener: str, broker: int) -> str:
        return self._addresses[listener][broker]

    def process(self, broker: int) -> Process:
        return self._processes[broker]

    def cli(self, arguments: str, stdin: str = "") -> str:
        """Runs `highwater`, which speaks gRPC."""
        return run(binary("highwater"), "--brokers", self.grpc, *arguments.split(), stdin=stdin)

    def cli_json(self, arguments: str) -> Any:
        return json.loads(self.cli(f"{arguments} --format json"))

    def attempt(self, arguments: str) -> CompletedProcess[str]:
        """Runs `highwater`, which may fail."""
        return attempt(binary("highwater"), "--brokers", self.grpc, *arguments.split())

    def get(self, broker: int, path: str) -> tuple[int, str]:
        """The status and the text of one of a broker's pages."""
        with closing(HTTPConnection(self.address("http", broker), timeout=TIMEOUT_S)) as http:
            http.request("GET", path)
            response = http.getresponse()
            return response.status, response.read().decode()

    def metric(self, broker: int, name: str, path: str = "/metrics") -> int | None:
        lines = (line.rpartition(" ") for line in self.get(broker, path)[1].splitlines())
        return next((int(value) for series, _, value in lines if series == name), None)

    def _settings_of(self, broker: int) -> dict[str, object]:
        seeds = [f"{seed}@{address}" for seed, address in self._addresses["peer"].items()]
        return {
            "broker_id": broker,
            "rack": f"rack-{broker}",
            "data_dir": self._folder / f"data-{broker}",
            "cluster.seeds": ",".join(seeds[: self._seeds]),
            # A busy machine must not cause elections or cut clients off.
            "cluster.missed_heartbeats": 20,
            "cluster.stall_timeout_ms": 60_000,
            "server.tls.handshake_timeout_ms": 60_000,
            "groups.kafka_heartbeat_interval_ms": 500,
            "groups.initial_rebalance_delay_ms": 0,
            "groups.revocation_delay_ms": 0,
            **{f"server.{name}.address": of[broker] for name, of in self._addresses.items()},
            **SMALL_FILES,
            **self._settings,
            **self._own_settings.get(broker, {}),
        }


@contextmanager
def running_dev(folder: Path, options: str = "") -> Iterator[Process]:
    """Runs `highwater dev` and yields it once it has printed its addresses."""
    arguments = f"dev --ephemeral {options}"
    with Process(folder / "dev.log", binary("highwater"), *arguments.split()) as dev:
        dev.wait_for_output("Try in another terminal")
        yield dev


@contextmanager
def highwater_dev(folder: Path, size: int = 1) -> Iterator[str]:
    """Runs `highwater dev` and yields the bootstrap servers that it prints."""
    with running_dev(folder, f"-n {size} --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0") as dev:
        yield re.findall(r"bootstrap\.servers=([\d.:,]+\d)", dev.output())[0]


def format_apache_kafka(folder: Path) -> tuple[str, Path]:
    """Prepares one broker of Apache Kafka. Returns its address and its configuration."""
    return _format_kafka_node(folder, 1, [free_address()], {})


def format_apache_kafka_cluster(
    folder: Path, size: int, settings: dict[str, object]
) -> list[tuple[str, Path]]:
    """The same for several, each a controller too and in a folder of its own."""
    controllers, nodes = [free_address() for _ in range(size)], []
    for node in range(1, size + 1):
        home = folder / f"kafka-{node}"
        home.mkdir()
        nodes.append(_format_kafka_node(home, node, controllers, settings))
    return nodes


def _format_kafka_node(
    folder: Path, node: int, controllers: list[str], settings: dict[str, object]
) -> tuple[str, Path]:
    address = free_address()
    voters = (f"{voter}@{at}" for voter, at in enumerate(controllers, 1))
    config = write_properties(
        folder / "kafka.properties",
        {
            "process.roles": "broker,controller",
            "node.id": node,
            "broker.rack": f"rack-{node}",
            "controller.quorum.voters": ",".join(voters),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{address},CONTROLLER://{controllers[node - 1]}",
            "log.dirs": folder / "kafka-data",
            "auto.create.topics.enable": "false",
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            "group.consumer.assignment.interval.ms": 0,
            "group.consumer.heartbeat.interval.ms": 500,
            "group.consumer.min.heartbeat.interval.ms": 500,
            "group.share.assignment.interval.ms": 0,
            "group.share.heartbeat.interval.ms": 500,
            "group.share.min.heartbeat.interval.ms": 500,
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            **settings,
        },
    )
    run(*java("kafka.tools.StorageTool"), "format", "-t", "aGlnaHdhdGVyLXRlc3RzIQ", "-c", config)
    return address, config


@contextmanager
def apache_kafka(folder: Path) -> Iterator[str]:
    """Runs one broker of Apache Kafka and yields its address."""
    address, config = format_apache_kafka(folder)
    with Process(folder / "kafka.log", *java("kafka.Kafka", log_level="info"), config) as kafka:
        kafka.wait_for_output("Kafka Server started")
        yield address


class ApacheKafkaCluster(ExitStack):
    """Three brokers of Apache Kafka, each a controller too, which run inside of `with`."""

    def __init__(self, folder: Path, settings: dict[str, object]) -> None:
        super().__init__()
        nodes = format_apache_kafka_cluster(folder, 3, settings)
        self._processes: dict[int, Process] = {}
        with ExitStack() as started:
            for node, (_, config) in enumerate(nodes, 1):
                command = [*java("kafka.Kafka", log_level="info"), config]
                kafka = Process(config.parent / "kafka.log", *command)
                self._processes[node] = started.enter_context(kafka)
            for kafka in self._processes.values():
                kafka.wait_for_output("Kafka Server started")
            self.push(started.pop_all())
        self.bootstrap = ",".join(address for address, _ in nodes)

    def kill(self, broker: int) -> None:
        self._processes[broker].kill()


def write_properties(path: Path, properties: dict[str, object]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path
