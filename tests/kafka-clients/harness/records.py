"""Records in the JSON that `highwater` prints and reads."""

import base64
from typing import Any

from confluent_kafka import Message


def as_json(record: dict[str, Any]) -> dict[str, Any]:
    """A record that is given as arguments of librdkafka's `produce`."""
    headers = [{"key": key, "value": _bytes_as_json(value)} for key, value in record["headers"]]
    key, value = _bytes_as_json(record["key"]), _bytes_as_json(record["value"])
    return {**record, "key": key, "value": value, "headers": headers}


def message_as_json(message: Message) -> dict[str, Any]:
    return as_json(
        {
            "topic": message.topic(),
            "partition": message.partition(),
            "offset": message.offset(),
            "timestamp": message.timestamp()[1],
            "key": message.key(),
            "value": message.value(),
            "headers": message.headers() or [],
        }
    )


def _bytes_as_json(content: bytes | None) -> object:
    if content is None:
        return None
    try:
        return content.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(content).decode()}
