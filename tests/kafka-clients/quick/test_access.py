"""Kafka's tools and `highwater` manage the same rules, users and quotas."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer

from harness.brokers import Highwater
from harness.java import tool


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Highwater]:
    with Highwater(tmp_path) as started:
        yield started


def test_acls(broker: Highwater) -> None:
    def acls(arguments: str) -> str:
        return tool("AclCommand", broker.bootstrap, arguments)

    orders = "--topic orders- --resource-pattern-type prefixed"
    acls(f"--add --allow-principal User:ada --producer {orders}")
    rules = {(rule["operation"], rule["name"]) for rule in broker.cli_json("rules ada")}
    assert rules == {(operation, "orders-*") for operation in ("create", "describe", "write")}
    broker.cli("grant bob read topic * --deny --host 10.0.0.0/8")
    listed = acls("--list --topic orders-eu --resource-pattern-type match")
    assert "principal=User:ada, host=*, operation=WRITE, permissionType=ALLOW" in listed
    assert "principal=User:bob, host=10.0.0.0/8, operation=READ, permissionType=DENY" in listed
    acls(f"--remove --force {orders}")
    assert [rule["principal"] for rule in broker.cli_json("rules")] == ["User:bob"]


def test_what_the_tools_set_up_holds_for_a_client(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with Highwater(tmp_path) as broker:
        ada = "--entity-type users --entity-name ada"
        for config in ("SCRAM-SHA-512=[password=secret]", "producer_byte_rate=1"):
            tool("ConfigCommand", broker.bootstrap, f"{ada} --alter --add-config {config}")
        described = tool("ConfigCommand", broker.bootstrap, f"{ada} --describe")
        assert "producer_byte_rate=1.0" in described
        assert "SCRAM-SHA-512=iterations=4096" in described
        broker.cli("topic create mine theirs")
        broker.cli("grant ada write topic mine")
        broker.stop(1)

    with Highwater(tmp_path, settings={"auth.methods": "scram"}) as broker:
        (tmp_path / "password").write_text("secret")
        login = f"--user ada --mechanism scram-sha-512 --password-file {tmp_path}/password"
        assert broker.cli_json(f"topic describe mine {login}")[0]["configs"] == []
        for command in ("cluster health", "topic explain mine"):
            with pytest.raises(AssertionError):
                broker.cli(f"{command} {login}")
            assert "CLUSTER_AUTHORIZATION_FAILED" in capfd.readouterr().err

        delays, errors = [], {}
        producer = Producer(
            {
                "bootstrap.servers": broker.bootstrap,
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.username": "ada",
                "sasl.password": "secret",
                "enable.idempotence": True,
                "throttle_cb": lambda event: delays.append(event.throttle_time),
                "on_delivery": lambda error, sent: errors.update({sent.topic(): error}),
            }
        )
        for topic in ("theirs", "mine"):
            producer.produce(topic, b"record")
            assert producer.flush(120) == 0
        assert errors["theirs"].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
        assert errors["mine"] is None
        assert max(delays) == 10
