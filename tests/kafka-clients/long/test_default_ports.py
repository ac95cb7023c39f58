"""`highwater dev` on its default ports, which other programs of the machine may have."""

import socket
from pathlib import Path

import pytest

from harness.brokers import binary, running_dev
from harness.processes import run
from harness.rdkafka import Client, values

GRPC, HTTP, KAFKA = 7410, 7412, 9092


def take(port: int) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError:
        pytest.skip(f"port {port} is in use")


# One test, because several could run at once and take each other's ports.
def test_dev_opens_9092_unless_it_is_taken_or_unwanted(tmp_path: Path) -> None:
    for port in (GRPC, HTTP, KAFKA):
        take(port).close()

    with take(KAFKA), running_dev(tmp_path) as dev:
        assert f"cannot listen for Kafka clients at 127.0.0.1:{KAFKA}" in dev.output()
        assert "going on without them" in dev.output()
        assert "bootstrap.servers" not in dev.output()
        run(binary("highwater"), "topic", "create", "events")
        assert run(binary("highwater"), "topic", "list").count("events") == 1

    with running_dev(tmp_path, "--no-kafka") as dev:
        assert KAFKA not in dev.listening_ports()

    with running_dev(tmp_path) as dev:
        assert f"bootstrap.servers=127.0.0.1:{KAFKA}\n" in dev.output()
        client = Client(f"localhost:{KAFKA}", {"broker.address.family": "v4"})
        client.produce("events", ["hello"])
        assert values(client.read("events")) == ["hello"]
