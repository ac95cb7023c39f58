"""Single requests, encoded by the message schemas in Kafka's own jar.

A message is a dict with the field names of its schema. A field that is left out has its default.
"""

import json
import re
import socket
import struct
import zipfile
from functools import cache
from io import BytesIO
from typing import Any

from harness.processes import INSTALLED, TIMEOUT_S, require

Fields = dict[str, Any]

FIXED_SIZE = {
    "bool": "?",
    "int8": "b",
    "int16": ">h",
    "uint16": ">H",
    "int32": ">i",
    "int64": ">q",
    "float64": ">d",
    "uuid": "16s",
}


class Connection:
    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), TIMEOUT_S)
        self._input = self._socket.makefile("rb")

    def close(self) -> None:
        self._input.close()
        self._socket.close()

    def ask(self, api: str, version: int, **request: Any) -> Fields:
        codec = Codec(f"{api}Request", version)
        header = struct.pack(">hhih4s", codec.schema["apiKey"], version, 0, 4, b"wire")
        frame = header + codec.no_tags + codec.encode_struct(codec.schema["fields"], request)
        self._socket.sendall(struct.pack(">i", len(frame)) + frame)

        size = self._input.read(4)
        assert size, f"the broker closed the connection at {api} v{version}"
        data = BytesIO(self._input.read(int.from_bytes(size)))
        data.read(5 if codec.flexible and api != "ApiVersions" else 4)
        codec = Codec(f"{api}Response", version)
        response = codec.decode_struct(codec.schema["fields"], data)
        assert data.read() == b"", f"bytes are left over in the response to {api} v{version}"
        return response


class Codec:
    """One version of one message. Tagged fields are decoded but never sent."""

    def __init__(self, message: str, version: int) -> None:
        self.schema = _schema(message)
        self._version = version
        self.flexible = self._is_in(self.schema["flexibleVersions"])
        self.no_tags = b"\0" if self.flexible else b""

    def encode_struct(self, fields: list[Fields], values: Fields) -> bytes:
        assert values.keys() <= {field["name"] for field in fields}, f"unknown field in {values}"
        encoded = (
            self._encode(field["type"], field, values.get(field["name"], _default(field)))
            for field in self._untagged(fields)
        )
        return b"".join(encoded) + self.no_tags

    def decode_struct(self, fields: list[Fields], data: BytesIO) -> Fields:
        values = {
            field["name"]: self._decode(field["type"], field, data)
            for field in self._untagged(fields)
        }
        tagged = {int(field["tag"]): field for field in fields if "tag" in field}
        for _ in range(_read_varint(data) if self.flexible else 0):
            field = tagged[_read_varint(data)]
            content = BytesIO(data.read(_read_varint(data)))
            values[field["name"]] = self._decode(field["type"], field, content)
        return values

    def _encode(self, kind: str, field: Fields, value: Any) -> bytes:
        if kind in FIXED_SIZE:
            return struct.pack(FIXED_SIZE[kind], value)
        if kind[0].isupper():
            if value is None:
                return b"\xff"
            marker = b"\1" if self._is_nullable(kind, field) else b""
            return marker + self.encode_struct(self._fields_of(kind, field), value)
        if value is None:
            return self._encode_length(kind, -1)
        if kind.startswith("[]"):
            items = b"".join(self._encode(kind[2:], field, item) for item in value)
            return self._encode_length(kind, len(value)) + items
        content: bytes = value.encode() if isinstance(value, str) else value
        return self._encode_length(kind, len(content)) + content

    def _encode_length(self, kind: str, length: int) -> bytes:
        if self.flexible:
            return _varint(length + 1)
        return struct.pack(">h" if kind == "string" else ">i", length)

    def _decode(self, kind: str, field: Fields, data: BytesIO) -> Any:
        if layout := FIXED_SIZE.get(kind):
            return struct.unpack(layout, data.read(struct.calcsize(layout)))[0]
        if kind[0].isupper():
            if self._is_nullable(kind, field) and data.read(1) == b"\xff":
                return None
            return self.decode_struct(self._fields_of(kind, field), data)
        if self.flexible:
            length = _read_varint(data) - 1
        else:
            length = self._decode("int16" if kind == "string" else "int32", field, data)
        if length < 0:
            assert self._is_nullable(kind, field), f"{field['name']} must not be null"
            return None
        if kind.startswith("[]"):
            return [self._decode(kind[2:], field, data) for _ in range(length)]
        return data.read(length).decode() if kind == "string" else data.read(length)

    def _untagged(self, fields: list[Fields]) -> list[Fields]:
        return [field for field in fields if self._is_in(field["versions"]) and "tag" not in field]

    def _fields_of(self, kind: str, field: Fields) -> list[Fields]:
        shared = {each["name"]: each for each in self.schema.get("commonStructs", [])}
        return list(shared.get(kind, field)["fields"])

    def _is_nullable(self, kind: str, field: Fields) -> bool:
        """The items of a nullable array are not nullable."""
        return kind == field["type"] and self._is_in(field.get("nullableVersions", "none"))

    def _is_in(self, versions: str) -> bool:
        if versions == "none":
            return False
        if versions.endswith("+"):
            return self._version >= int(versions[:-1])
        first, _, last = versions.partition("-")
        return int(first) <= self._version <= int(last or first)


@cache
def _schema(message: str) -> Any:
    require("javac", "mvn")
    (jar,) = (INSTALLED / "kafka" / "jars").glob("kafka-clients-*.jar")
    text = zipfile.Path(jar, f"common/message/{message}.json").read_text()
    return json.loads(re.sub(r"(?m)^\s*//.*", "", text))


def _default(field: Fields) -> Any:
    kind, default = field["type"], str(field.get("default", "")).lower()
    if default == "null":
        return None
    if kind == "bool":
        return default == "true"
    return int(default or "0", 0) if "int" in kind and kind in FIXED_SIZE else b""


def _varint(number: int) -> bytes:
    if number < 0x80:
        return bytes([number])
    return bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _read_varint(data: BytesIO) -> int:
    (byte,) = data.read(1)
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(data) << 7
