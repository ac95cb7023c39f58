"""Apicurio Registry, which keeps its schemas in a topic and rebuilds its state from there."""

import json
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.java import JVM_FLAGS
from harness.processes import INSTALLED, TIMEOUT_S, Process, free_address, require

VERSIONS = "subjects/orders-value/versions"


class Registry(Process):
    def __init__(self, folder: Path, bootstrap: str) -> None:
        require("javac", "mvn")
        self._address = free_address()
        settings = {
            "apicurio.storage.kind": "kafkasql",
            "apicurio.kafkasql.bootstrap.servers": bootstrap,
            "quarkus.otel.sdk.disabled": "true",
        }
        for listener, address in (("http", self._address), ("management", free_address())):
            host, port = address.split(":")
            settings |= {f"quarkus.{listener}.host": host, f"quarkus.{listener}.port": port}
        flags = [f"-D{key}={value}" for key, value in settings.items()]
        jar = INSTALLED / "apicurio" / "quarkus-run.jar"
        super().__init__(folder / "registry.log", "java", *JVM_FLAGS, *flags, "-jar", jar)

    def wait_until_ready(self) -> None:
        self.wait_for_output("Listening on")
        self.wait_for_output("KafkaSQL storage bootstrapped")

    def ask(self, path: str, body: str | None = None) -> Any:
        """Calls the API that is compatible with Confluent's registry."""
        with closing(HTTPConnection(self._address, timeout=TIMEOUT_S)) as rest:
            headers = {"Content-Type": "application/json"}
            rest.request("POST" if body else "GET", f"/apis/ccompat/v7/{path}", body, headers)
            response = rest.getresponse()
            assert response.status == 200, response.read()
            return json.load(response)

    def register(self, schema: object) -> int:
        return int(self.ask(VERSIONS, json.dumps({"schema": json.dumps(schema)}))["id"])


def order(*names: str) -> object:
    fields = [{"name": name, "type": "string", "default": ""} for name in names]
    return {"type": "record", "name": "Order", "fields": fields}


def test_schemas_are_served_after_registry_and_broker_are_killed(tmp_path: Path) -> None:
    schemas = [order("item"), order("item", "buyer")]
    with Highwater(tmp_path) as broker:
        with Registry(tmp_path, broker.bootstrap) as registry:
            registry.wait_until_ready()
            ids = [registry.register(schema) for schema in schemas]
        assert "orders-value" in broker.cli("consume kafkasql-journal -o start -e")
        broker.kill(1)
        broker.start(1)
        with Registry(tmp_path, broker.bootstrap) as registry:
            registry.wait_until_ready()
            served = [registry.ask(f"schemas/ids/{number}")["schema"] for number in ids]
            assert [json.loads(schema) for schema in served] == schemas
            assert registry.register(order("item", "buyer", "note")) not in ids
            assert registry.ask(VERSIONS) == [1, 2, 3]
