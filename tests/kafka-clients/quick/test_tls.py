"""A Kafka listener with TLS that asks for client certificates."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer

from harness.brokers import Highwater, binary, write_properties
from harness.java import tool
from harness.processes import run, wait_for
from harness.rdkafka import Client, values


@pytest.fixture
def client(tmp_path: Path) -> Iterator[Client]:
    dev_ca = ["tls", "dev-ca", tmp_path / "tls", "--broker=1@localhost", "--format=json"]
    files = json.loads(run(binary("highwater"), *dev_ca))
    of_broker = {
        "server.kafka.tls": "true",
        "server.tls.certificate": files["brokers"][0]["certificate"],
        "server.tls.key": files["brokers"][0]["key"],
        "server.tls.client_ca": files["ca"],
    }
    of_client = {
        "security.protocol": "ssl",
        "ssl.ca.location": files["ca"],
        "ssl.certificate.location": files["client"]["certificate"],
        "ssl.key.location": files["client"]["key"],
    }
    with Highwater(tmp_path, settings=of_broker) as broker:
        yield Client(broker.bootstrap, of_client)


def test_librdkafka_writes_and_reads(client: Client, topic: str) -> None:
    texts = [f"{number} " * 1000 for number in range(200)]
    client.produce(topic, texts)
    assert values(client.read(topic)) == texts


def test_java_writes(client: Client, topic: str, tmp_path: Path) -> None:
    keystore = tmp_path / "keystore.pem"
    parts = [Path(client.settings[f"ssl.{part}.location"]) for part in ("key", "certificate")]
    keystore.write_text("".join(part.read_text() for part in parts))
    config = write_properties(
        tmp_path / "client.properties",
        {
            "security.protocol": "SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": client.settings["ssl.ca.location"],
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
        },
    )
    arguments = f"--topic {topic} --command-config {config} --request-timeout-ms 60000"
    tool("ConsoleProducer", client.settings["bootstrap.servers"], arguments, "secret\n")
    assert values(client.read(topic)) == ["secret"]


def test_a_client_without_a_certificate_is_refused(client: Client) -> None:
    kept = ("bootstrap.servers", "security.protocol", "ssl.ca.location")
    errors: list[KafkaError] = []
    producer = Producer({**{key: client.settings[key] for key in kept}, "error_cb": errors.append})
    producer.produce("refused", "a")
    wait_for("the refusal", lambda: producer.poll(0) and "certificate required" in str(errors))
