"""The responses of a broker, flattened so that those of two brokers compare field by field."""

from collections.abc import Iterator
from typing import Any

from harness.wire import Connection, Fields

# Text for people.
IGNORED = {"ErrorMessage", "BatchIndexErrorMessage", "Documentation"}
# Each cluster has its own values for these, so only whether they are set is compared.
ARBITRARY = {
    *("ClusterId", "TopicId", "MemberId", "Leader", "Port", "ProducerId"),
    *("LogDir", "PartitionSize", "TotalBytes", "UsableBytes"),
}
# The order of items with one of these fields means nothing.
IDENTIFYING = ("Name", "GroupId", "PartitionIndex", "PartitionId", "Index")


class Transcript:
    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.fields: Fields = {}
        self._titles: set[str] = set()

    def ask(self, api: str, version: int, case: str, /, **request: Any) -> Fields:
        """Sends a request, and records each field of the response as `API case: .path`."""
        title = f"{api} {case}: "
        assert title not in self._titles, title
        self._titles.add(title)
        response = self.connection.ask(api, version, **request)
        self.fields.update(_flatten(title, response))
        return response


def _flatten(path: str, value: Any) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for name, field in value.items():
            if name in ARBITRARY and field not in (None, "", -1, bytes(16)):
                yield f"{path}.{name}", "set"
            elif name == "Records":
                yield f"{path}.{name}", field and _without_leader_epochs(field).hex()
            elif name not in IGNORED:
                yield from _flatten(f"{path}.{name}", field)
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        seen = set()
        for place, item in enumerate(value):
            key = next((item[name] for name in IDENTIFYING if name in item), place)
            yield from _flatten(f"{path}({key}{' again' if key in seen else ''})", item)
            seen.add(key)
    else:
        yield path, value


def _without_leader_epochs(batches: bytes) -> bytes:
    end = 12 + int.from_bytes(batches[8:12])
    return batches and batches[:12] + batches[16:end] + _without_leader_epochs(batches[end:])
