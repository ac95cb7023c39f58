"""Confluent's serializers for Python and for Node, and the schemas that they write with."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any, Literal, Self

from confluent_kafka import Message
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message_factory import GetMessageClass

from harness.processes import ENVIRONMENT, INSTALLED, SOURCES, run
from harness.rdkafka import Settings

SCHEMAS = SOURCES / "schemas"

# How a serializer comes by the id: it registers its schema, looks it up, or takes the latest one.
Way = Literal["register", "look up", "latest"]
Value = dict[str, Any]


@dataclass(frozen=True)
class Kind:
    """A kind of record. Its schema refers to the address of the same format by `reference`."""

    format: str
    file: Path
    reference: str
    example: Value
    message: str = ""

    @property
    def address(self) -> Path:
        """Its name is also its subject, as Protobuf's serializers have it."""
        return SCHEMAS / f"address{self.file.suffix}"

    def edited(self, folder: Path, old: str, new: str) -> Self:
        """The same with a changed copy of the schema."""
        text = self.file.read_text()
        assert text.count(old) == 1
        folder.mkdir()
        (folder / self.file.name).write_text(text.replace(old, new))
        return replace(self, file=folder / self.file.name)

    def schema(self) -> Schema:
        references = [SchemaReference(self.reference, self.address.name, 1)]
        return Schema(self.file.read_text(), self.format, references)


@cache
def descriptors(file: Path) -> bytes:
    """What protoc makes of a file and its imports."""
    with NamedTemporaryFile() as output:
        protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{file.parent}", f"-I{SCHEMAS}"]
        run(*protoc, "--include_imports", f"--descriptor_set_out={output.name}", file)
        return output.read()


def message_class(kind: Kind) -> Any:
    pool = DescriptorPool()
    for file in FileDescriptorSet.FromString(descriptors(kind.file)).file:
        pool.AddSerializedFile(file.SerializeToString())
    return GetMessageClass(pool.FindMessageTypeByName(kind.message))


class Python:
    """Each call has a new client of the registry, so that no cache answers for the broker."""

    def __init__(self, url: str, login: str = "") -> None:
        # There is no TLS, and loading the authorities would take most of each call's time.
        self._settings: Settings = {"url": url, "ssl.ca.location": False}
        if login:
            self._settings["basic.auth.user.info"] = login

    def registry(self) -> SchemaRegistryClient:
        return SchemaRegistryClient(self._settings)

    def write(self, topic: str, kind: Kind, way: Way, header: bool = False) -> Settings:
        """The example, as arguments of `produce`."""
        settings: Settings = {
            "auto.register.schemas": way == "register",
            "use.latest.version": way == "latest",
            **({"schema.id.serializer": header_schema_id_serializer} if header else {}),
        }
        context = SerializationContext(topic, MessageField.VALUE, [])
        value: Any = kind.example
        serializer: Any
        if kind.format == "AVRO":
            serializer = AvroSerializer(self.registry(), kind.schema(), conf=settings)
        elif kind.format == "JSON":
            serializer = JSONSerializer(kind.schema(), self.registry(), conf=settings)
        else:
            value = ParseDict(value, message_class(kind)())
            serializer = ProtobufSerializer(type(value), self.registry(), settings)
        return {"value": serializer(value, context), "headers": context.headers}

    def read(self, topic: str, kind: Kind, record: Message) -> Any:
        context = SerializationContext(topic, MessageField.VALUE, record.headers())
        reader: Any
        if kind.format == "AVRO":
            reader = AvroDeserializer(self.registry())
        elif kind.format == "JSON":
            reader = JSONDeserializer(None, schema_registry_client=self.registry())
        else:
            reader = ProtobufDeserializer(message_class(kind), None, self.registry())
            return MessageToDict(reader(record.value(), context), preserving_proto_field_name=True)
        return reader(record.value(), context)


@contextmanager
def node_process() -> Iterator[subprocess.Popen[str]]:
    """Serves many calls, because the library takes seconds to load."""
    modules = {"NODE_PATH": f"{INSTALLED}/schemas/node_modules"}
    with subprocess.Popen(
        ["node", SCHEMAS / "serializers.cjs"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env={**ENVIRONMENT, **modules},
    ) as process:
        try:
            yield process
        finally:
            process.kill()


class Node:
    """The same for Node. Only Protobuf's serializer takes a schema; the others derive one."""

    def __init__(self, process: subprocess.Popen[str], url: str, login: str = "") -> None:
        self._process = process
        self._settings = {"url": url, "login": login}

    def write(self, topic: str, kind: Kind, way: Way, header: bool = False) -> Settings:
        record = self._ask(
            verb="write",
            topic=topic,
            format=kind.format,
            value=kind.example,
            settings={
                "autoRegisterSchemas": way == "register",
                "useLatestVersion": way == "latest",
            },
            header=header,
            descriptors=descriptors(kind.file).hex() if kind.message else None,
            message=kind.message,
        )
        headers = [(name, bytes.fromhex(value)) for name, value in record["headers"].items()]
        return {"value": bytes.fromhex(record["value"]), "headers": headers}

    def read(self, topic: str, kind: Kind, record: Message) -> Any:
        headers: Any = record.headers() or []
        return self._ask(
            verb="read",
            topic=topic,
            format=kind.format,
            value=(record.value() or b"").hex(),
            headers={name: value.hex() for name, value in headers},
        )

    def _ask(self, **request: object) -> Any:
        assert self._process.stdin and self._process.stdout
        print(json.dumps({**self._settings, **request}), file=self._process.stdin, flush=True)
        answer = json.loads(self._process.stdout.readline())
        if "status" in answer:
            raise SchemaRegistryError(answer["status"], answer.get("code"), answer["error"])
        assert "error" not in answer, answer["error"]
        return answer["result"]
