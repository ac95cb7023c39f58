"""The port that `highwater dev` opens for Kafka's clients."""

import re
import socket
from pathlib import Path

from harness.brokers import binary, running_dev
from harness.processes import attempt
from harness.rdkafka import Client


def test_no_kafka_opens_one_port_less(tmp_path: Path) -> None:
    with running_dev(tmp_path, "--listen 127.0.0.1:0") as dev:
        (port,) = re.findall(r"bootstrap\.servers=127\.0\.0\.1:(\d+)", dev.output())
        Client(f"127.0.0.1:{port}").wait_for_brokers(1)
        ports = dev.listening_ports()
        assert int(port) in ports
    with running_dev(tmp_path, "--listen 127.0.0.1:0 --no-kafka") as dev:
        assert "bootstrap.servers" not in dev.output()
        assert len(dev.listening_ports()) == len(ports) - 1


def test_a_chosen_port_that_is_taken_is_an_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        arguments = f"dev --ephemeral --listen 127.0.0.1:0 --kafka-listen {address}"
        done = attempt(binary("highwater"), *arguments.split())
    assert done.returncode == 1
    assert f"cannot listen for Kafka clients at {address}" in done.stderr
    assert "--kafka-listen 127.0.0.1:0" in done.stderr
