"""The filters of `highwater consume`. DuckDB says which rows a condition selects."""

import json
import random
import shlex
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import duckdb
import pytest
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import ParseDict

from harness.brokers import Highwater, binary
from harness.processes import ENVIRONMENT, TIMEOUT_S, attempt, free_address
from harness.rdkafka import Client, Settings
from harness.serializers import Kind, Python, Value, message_class

ROWS = 2000
CONDITIONS = 50
START_MS = 1_700_000_000_000

CARRIERS = ["AA", "UA", "ua", "B6", "9E", ""]
# No letter here has a special lower case, as İ and a final Σ have: DuckDB ignores those rules.
CITIES = ["Zürich", "ZÜRICH", "São Paulo", "Αθήνα", "東京", "🌊 Bay", "O'Hare", "St. Paul", "a\nb"]
# A float cannot tell the neighbours among these apart.
BOOKINGS = [base + step for base in (2**53, 2**63 - 4, -(2**63) + 1) for step in range(4)]
PATTERNS = ["%", "_A", "U_", "__", "%a%", "Z_rich", "%ü%", "_ Bay", "S%Paul", "%.%", "%'%", "a_b"]
COMPARISONS = ["=", "<>", "!=", "<", "<=", ">", ">="]
FEATURES = [
    *(f" {comparison} " for comparison in COMPARISONS),
    *("NOT (", " AND ", " OR ", " IN (", " NOT IN (", ", NULL)", " BETWEEN ", " LIKE "),
    *(" IS NULL", " IS NOT NULL", "TIMESTAMP '", "lower(", "coalesce(", "dest.city", "booking"),
]

DUCKDB_COLUMNS = {
    "id": "INTEGER",
    "carrier": "VARCHAR",
    "dep_delay": "INTEGER",
    "arr_delay": "INTEGER",
    "air_time": "DOUBLE",
    "booking": "BIGINT",
    "departure": "TIMESTAMP",
    "cancelled": "BOOLEAN",
    "dest": "STRUCT(city VARCHAR, elevation INTEGER)",
}
PROTO = """
syntax = "proto3";
import "google/protobuf/timestamp.proto";
message Flight {
  int32 id = 1;
  optional string carrier = 2;
  optional sint32 dep_delay = 3;
  optional int32 arr_delay = 4;
  optional double air_time = 5;
  optional int64 booking = 6;
  google.protobuf.Timestamp departure = 7;
  optional bool cancelled = 8;
  Airport dest = 9;
}
message Airport {
  optional string city = 1;
  optional int32 elevation = 2;
}
"""


def avro_record(name: str, **types: object) -> Value:
    """A record whose fields may all be null."""
    fields = [
        {"name": field, "type": ["null", kind], "default": None} for field, kind in types.items()
    ]
    return {"type": "record", "name": name, "fields": fields}


AVRO = avro_record(
    "Flight",
    id="int",
    carrier="string",
    dep_delay="int",
    arr_delay="int",
    air_time="double",
    booking="long",
    departure={"type": "long", "logicalType": "timestamp-millis"},
    cancelled="boolean",
    dest=avro_record("Airport", city="string", elevation="int"),
)


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


class Generator:
    """Makes up rows and conditions. Both draw from the same few values, so that `=` has matches."""

    def __init__(self, seed: str) -> None:
        self.random = random.Random(seed)

    def row(self, number: int) -> Value:
        airport = {"city": self.random.choice(CITIES), "elevation": self._integer()}
        fields = {
            "carrier": self.random.choice(CARRIERS),
            "dep_delay": self._integer(),
            "arr_delay": self._integer(),
            "air_time": self._float(),
            "booking": self.random.choice(BOOKINGS),
            "departure": self._time(),
            "cancelled": self.random.random() < 0.3,
            "dest": self._with_nulls(airport),
        }
        return {"id": number, **self._with_nulls(fields)}

    def condition(self, depth: int) -> str:
        if depth == 0:
            return self._test()
        left = self.condition(depth - 1)
        right = self.condition(self.random.randrange(depth))
        both = f"{left} {self.random.choice(['AND', 'OR'])} {right}"
        # The forms without parentheses depend on the precedence of the operators.
        return self.random.choice([both, f"NOT {both}", f"({both})", f"NOT ({both})"])

    def _with_nulls(self, fields: Value) -> Value:
        """Makes a tenth of the fields null, and leaves out another tenth."""
        kept = {}
        for name, value in fields.items():
            chance = self.random.random()
            if chance < 0.8:
                kept[name] = value
            elif chance < 0.9:
                kept[name] = None
        return kept

    def _integer(self) -> int:
        return self.random.randint(-12, 12)

    def _float(self) -> float:
        return self.random.randint(-30, 30) / 10

    def _time(self) -> datetime:
        hours = self.random.randint(-3, 3)
        milliseconds = self.random.choice([0, 1, 500])
        return datetime(2013, 1, 1, tzinfo=UTC) + timedelta(hours=hours, milliseconds=milliseconds)

    def _constant(self, kind: str) -> str:
        match kind:
            case "number":
                return str(self.random.choice([self._integer(), self._float()]))
            case "booking":
                return str(self.random.choice(BOOKINGS))
            case "text":
                text = self.random.choice(CARRIERS + CITIES)
                return quoted(self.random.choice([text, text.lower()]))
            case "time":
                return f"TIMESTAMP '{self._time().replace(tzinfo=None)}'"
            case _:
                return self.random.choice(["TRUE", "FALSE"])

    def _operand(self, kind: str) -> str:
        fields = {
            "number": ["dep_delay", "arr_delay", "air_time", "dest.elevation"],
            "booking": ["booking"],
            "text": ["carrier", "dest.city", "lower(carrier)", "lower(dest.city)"],
            "time": ["departure"],
            "boolean": ["cancelled"],
        }
        field = self.random.choice(fields[kind])
        if self.random.random() < 0.2:
            other = self.random.choice(fields[kind])
            return f"coalesce({field}, {other}, {self._constant(kind)})"
        return field

    def _test(self) -> str:
        kind = self.random.choice(["number", "number", "text", "text", "booking", "time"])
        operand = self._operand(kind)
        first = self._constant(kind)
        second = self._constant(kind)
        comparison = self.random.choice(COMPARISONS)
        negation = self.random.choice(["", "NOT "])
        pattern = quoted(self.random.choice(PATTERNS))
        tests = [
            f"{operand} {comparison} {first}",
            f"{first} {comparison} {operand}",
            f"{self._operand('number')} {comparison} {self._operand('number')}",
            f"{operand} {negation}IN ({first}, {second})",
            f"{operand} {negation}IN ({first}, {second}, NULL)",
            f"{operand} {negation}BETWEEN {first} AND {second}",
            f"{self._operand('text')} {negation}LIKE {pattern}",
            f"{operand} IS {negation}NULL",
            self._operand("boolean"),
        ]
        return self.random.choice(tests)


def as_json(row: Value) -> str:
    """Every other row has its text in escapes."""
    return json.dumps(row, default=datetime.isoformat, ensure_ascii=row["id"] % 2 == 0)


def encode(rows: list[Value], form: str, topic: str, url: str, folder: Path) -> list[Any]:
    """The rows as Confluent's serializers write them, or as plain JSON."""
    registry = Python(url).registry()
    context = SerializationContext(topic, MessageField.VALUE)
    if form == "AVRO":
        avro = AvroSerializer(registry, json.dumps(AVRO))
        return [avro(row, context) for row in rows]
    if form == "PROTOBUF":
        file = folder / "flight.proto"
        file.write_text(PROTO)
        flight = message_class(Kind(form, file, "", {}, "Flight"))
        protobuf = ProtobufSerializer(flight, registry)
        messages = [ParseDict(json.loads(as_json(row)), flight()) for row in rows]
        return [protobuf(message, context) for message in messages]
    return [as_json(row) for row in rows]


def select_with_duckdb(rows: list[Value], conditions: list[str], folder: Path) -> list[list[int]]:
    """For each condition, the ids of its rows."""
    file = folder / "flights.json"
    file.write_text("\n".join(as_json(row) for row in rows))
    selections = []
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        source = f"read_json({quoted(str(file))}, columns = {DUCKDB_COLUMNS})"
        database.execute(f"CREATE TABLE flights AS FROM {source}")
        for condition in conditions:
            found = database.execute(f"SELECT id FROM flights WHERE {condition} ORDER BY id")
            selections.append([number for (number,) in found.fetchall()])
    return selections


class Topic:
    """A new topic, which librdkafka writes and `highwater consume` reads."""

    def __init__(self, broker: Highwater, partitions: int = 1) -> None:
        self.client = Client(broker.bootstrap)
        self.name = self.client.create_topic(partitions)
        self.command = [str(binary("highwater")), "--brokers", broker.grpc, "consume", self.name]

    def send(self, records: list[Settings]) -> None:
        reports = self.client.send(self.name, records)
        assert [report.error() for report in reports] == [None] * len(records)

    def send_numbers(self, count: int) -> None:
        """The record with the key N has the value {"n": N}, and is N seconds after the start."""
        records = [
            {"key": str(n), "value": json.dumps({"n": n}), "timestamp": START_MS + 1000 * n}
            for n in range(count)
        ]
        self.send(records)

    def consume(self, options: str, status: int = 0) -> subprocess.CompletedProcess[str]:
        """`options` are quoted as in a shell."""
        done = attempt(*self.command, *shlex.split(options))
        assert done.returncode == status, f"{options}: {done.stderr}"
        return done

    def lines(self, options: str) -> list[str]:
        return self.consume(options).stdout.splitlines()

    def keys(self, options: str) -> list[int]:
        return [int(key) for key in self.lines(rf"{options} -f '%k\n'")]


@pytest.fixture(scope="module")
def web() -> str:
    return free_address()


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory, web: str) -> Iterator[Highwater]:
    folder = tmp_path_factory.mktemp("filters")
    with Highwater(folder, settings={"server.web.address": web}) as started:
        yield started


@pytest.mark.parametrize("form", ["JSON", "AVRO", "PROTOBUF"])
def test_a_condition_selects_what_duckdb_does(
    broker: Highwater, web: str, tmp_path: Path, form: str
) -> None:
    generator = Generator(seed=form)
    rows = [generator.row(number) for number in range(ROWS)]
    conditions = [generator.condition(depth=number % 4) for number in range(CONDITIONS)]
    assert [feature for feature in FEATURES if feature not in "\n".join(conditions)] == []
    selections = select_with_duckdb(rows, conditions, tmp_path)
    partial = [ids for ids in selections if 0 < len(ids) < ROWS]
    assert len(partial) >= 0.7 * CONDITIONS

    topic = Topic(broker, partitions=3)
    values = encode(rows, form, topic.name, f"http://{web}", tmp_path)
    topic.send([{"key": str(number), "value": value} for number, value in enumerate(values)])
    for condition, expected in zip(conditions, selections, strict=True):
        found = topic.keys(f"-e --where={shlex.quote(condition)}")
        assert sorted(found) == expected, condition


def test_a_condition_reads_what_surrounds_the_value(broker: Highwater) -> None:
    topic = Topic(broker, partitions=2)
    topic.send(
        [
            {"key": "0", "value": "a", "partition": 0, "timestamp": START_MS},
            {"key": "1", "value": None, "partition": 0, "headers": {"trace": "é"}},
            {"key": "2", "value": "b", "partition": 1},
        ]
    )
    for condition, expected in {
        "_key = '2'": [2],
        "_value = 'a'": [0],
        "_value IS NULL": [1],
        "_offset = 1": [1],
        "_partition_id = 1": [2],
        "_timestamp = TIMESTAMP '2023-11-14 22:13:20'": [0],
        "header('trace') = 'é'": [1],
    }.items():
        assert topic.keys(f'-e --where "{condition}"') == expected, condition


def test_a_condition_may_begin_with_a_minus(broker: Highwater) -> None:
    topic = Topic(broker)
    topic.send_numbers(2)
    assert topic.keys("-e --where '-1 < n'") == [0, 1]


def test_a_key_is_matched_whole_in_every_partition(broker: Highwater) -> None:
    topic = Topic(broker, partitions=2)
    topic.send(
        [
            {"key": "ada", "value": "1", "partition": 0},
            {"key": "adam", "value": "2", "partition": 0},
            {"key": None, "value": "ada", "partition": 0},
            {"key": "ada", "value": "3", "partition": 1},
        ]
    )
    assert sorted(topic.lines("-e --key ada")) == ["1", "3"]
    assert topic.lines("-e --key ada --where '_value > 1'") == ["3"]
    assert topic.lines("-e --key ad") == []


@pytest.mark.parametrize(
    ("schema", "wanted", "other"),
    [("string", "ada", "adam"), ("long", 2**53 + 1, 2**53)],
    ids=["string", "long"],
)
def test_a_key_with_a_schema_is_matched_decoded(
    broker: Highwater, web: str, schema: str, wanted: Any, other: Any
) -> None:
    topic = Topic(broker)
    avro = AvroSerializer(Python(f"http://{web}").registry(), json.dumps(schema))
    context = SerializationContext(topic.name, MessageField.KEY)
    keys = [avro(key, context) for key in (wanted, other, wanted, other)]
    topic.send([{"key": key, "value": str(offset)} for offset, key in enumerate(keys)])
    assert topic.lines(f"-e --key {wanted}") == ["0", "2"]
    assert topic.lines(f"--key {wanted} --last") == ["2"]


def test_last_prints_nothing_for_a_deleted_or_unknown_key(broker: Highwater) -> None:
    topic = Topic(broker)
    topic.send([{"key": "ada", "value": "old"}, {"key": "ada", "value": None}])
    deleted = topic.consume("--key ada --last")
    assert deleted.stdout == ""
    assert "the key is deleted: its last record, at offset 1 of partition 0" in deleted.stderr
    unknown = topic.consume("--key bob --last")
    assert unknown.stdout == ""
    assert "no record has this key" in unknown.stderr
    topic.send([{"key": "ada", "value": "new"}])
    assert topic.lines("--key ada --last") == ["new"]


def test_last_goes_by_offset_in_a_partition_and_by_time_among_them(broker: Highwater) -> None:
    topic = Topic(broker, partitions=2)

    def last_after(value: str | None, partition: int, second: int) -> list[str]:
        timestamp = START_MS + 1000 * second
        topic.send([{"key": "ada", "value": value, "partition": partition, "timestamp": timestamp}])
        return topic.lines("--key ada --last")

    assert last_after("first", partition=0, second=9) == ["first"]
    assert last_after("late", partition=0, second=5) == ["late"]
    assert last_after("older", partition=1, second=4) == ["late"]
    assert last_after("newer", partition=1, second=6) == ["newer"]
    assert last_after(None, partition=0, second=7) == []


def test_until_ends_before_its_position(broker: Highwater) -> None:
    topic = Topic(broker)
    topic.send_numbers(10)
    for options, expected in {
        "--until 3": [0, 1, 2],
        "-o 2 --until 4": [2, 3],
        "-o -4 --until -2": [6, 7],
        f"-o @{START_MS + 3000} --until @{START_MS + 5000}": [3, 4],
        "-o 8 --until 1000": [8, 9],
        "-o 5 --until 2": [],
        "--until start": [],
        "--until 6 --where 'n > 3'": [4, 5],
    }.items():
        assert topic.keys(options) == expected, options


def test_until_a_time_ends_each_partition_at_its_own_offset(broker: Highwater) -> None:
    topic = Topic(broker, partitions=3)
    topic.send_numbers(100)
    assert sorted(topic.keys(f"--until @{START_MS + 40_000}")) == list(range(40))


def test_a_count_is_of_the_matches(broker: Highwater) -> None:
    topic = Topic(broker)
    topic.send_numbers(100)
    assert topic.keys("-n 3 --where 'n >= 50'") == [50, 51, 52]
    assert topic.keys("-n 3 -e --where 'n = 50'") == [50]


def test_a_group_commits_what_it_passes_over(broker: Highwater, group: str) -> None:
    topic = Topic(broker, partitions=3)
    topic.send_numbers(100)
    assert sorted(topic.keys(f"-g {group} -e --where 'n IN (7, 50)'")) == [7, 50]
    assert topic.client.committed(group) == 100
    assert topic.keys(f"-g {group} -e") == []


def test_a_group_with_a_count_commits_no_match_that_it_has_not_printed(
    broker: Highwater, group: str
) -> None:
    topic = Topic(broker, partitions=3)
    topic.send_numbers(100)
    matches = [3, 4, 5, 30, 31, 60, 61, 62, 99]
    options = f"-g {group} -e --where 'n IN {tuple(matches)}'"
    printed = []
    for _ in range(3):
        some = topic.keys(f"{options} -n 2")
        assert len(some) == 2
        printed += some
    printed += topic.keys(options)
    assert sorted(printed) == matches


def test_a_group_commits_no_match_that_it_could_not_write(broker: Highwater, group: str) -> None:
    topic = Topic(broker)
    topic.send_numbers(100)
    with Path("/dev/full").open("w") as full:
        failed = subprocess.run(
            [*topic.command, "-g", group, "-e", "--where", "n = 50"],
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            env=ENVIRONMENT,
            timeout=TIMEOUT_S,
            check=False,
        )
    assert failed.returncode == 1
    assert "cannot write to stdout" in failed.stderr
    assert topic.keys(f"-g {group} -e --where 'n = 50'") == [50]


def test_a_table_is_filtered_by_the_latest_values(broker: Highwater) -> None:
    topic = Topic(broker)
    changes = [("left", "9"), ("came", "1"), ("deleted", "9"), ("stayed", "9")]
    changes += [("left", "1"), ("came", "8")]
    topic.send([{"key": key, "value": value} for key, value in changes])
    topic.send([{"key": "deleted", "value": None}])
    assert sorted(topic.lines("--table -e --where '_value > 5'")) == ["came\t8", "stayed\t9"]
    endless = topic.consume("--table --where '_value > 5'", status=2)
    assert "would hide the change that takes a row out of the result" in endless.stderr


@pytest.mark.parametrize("option", ["--where", "--key"])
def test_a_queue_refuses_a_filter(broker: Highwater, group: str, option: str) -> None:
    refused = Topic(broker).consume(f"--queue {group} --accept-printed -e {option} a", status=2)
    assert "cannot be used with" in refused.stderr
    assert option in refused.stderr


def test_what_could_not_be_judged_is_noted_on_stderr(broker: Highwater, group: str) -> None:
    topic = Topic(broker)
    values = ['{"delay":20}', '{"delay":"soon"}', '{"delay":"later"}', "plain", '{"delay":"30"}']
    topic.send([{"value": value} for value in values])
    for reader in ("", f"-g {group}"):
        done = topic.consume(f"{reader} -e --where 'dealy > 15 OR delay > 15'")
        assert done.stdout.splitlines() == [values[0], values[4]]
        assert "no scanned record has the field `dealy`" in done.stderr
        assert "has the field `delay`" not in done.stderr
        assert "because the text is not a number (2 records)" in done.stderr
        assert "some values are not JSON, so they have no fields (1 record)" in done.stderr


def test_a_wrong_condition_is_refused_with_its_position(broker: Highwater) -> None:
    topic = Topic(broker)
    for condition, error in {
        "delay >": "at character 8: expected a field",
        "city = '東京' AND delay + 1 > 2": "at character 23: expected a comparison",
        "city = 'Oslo": "at character 8: this ' is not closed",
        "delay = NULL": "at character 7: a comparison with NULL is never true",
        "(" * 33 + "a" + ")" * 33: "at character 34: an expression may be nested at most 32",
    }.items():
        refused = topic.consume(f'-e --where "{condition}"', status=2)
        assert error in refused.stderr
