"""Sends the same requests to Highwater and Apache Kafka, and compares every field."""

import tomllib
from contextlib import closing
from fnmatch import fnmatchcase
from pathlib import Path

from group_requests import classic_group, consumer_group, offsets, static_member
from share_requests import share_group, share_offsets, share_session
from topic_requests import configs, fetching, metadata, producing, topics

from harness.brokers import Highwater, apache_kafka
from harness.processes import SOURCES
from harness.rdkafka import Client
from harness.transcript import Transcript
from harness.wire import Connection, Fields

LISTED = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
CONVERSATIONS = [
    *(metadata, topics, configs, producing, fetching),
    *(offsets, classic_group, static_member, consumer_group),
    *(share_group, share_session, share_offsets),
]


def responses_of(address: str) -> Fields:
    with closing(Connection(address)) as connection:
        transcript, client = Transcript(connection), Client(address)
        for conversation in CONVERSATIONS:
            conversation(transcript, client)
    return transcript.fields


def differences(kafka: Fields, highwater: Fields) -> list[str]:
    pairs = {
        path: (kafka.get(path, "absent"), highwater.get(path, "absent"))
        for path in kafka | highwater
    }
    return [f"{path} = {old} -> {new}" for path, (old, new) in pairs.items() if old != new]


def test_responses_differ_only_as_listed(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        highwater = responses_of(broker.bootstrap)
    with apache_kafka(tmp_path) as address:
        kafka = responses_of(address)
    found = differences(kafka, highwater)
    requests = {path.partition(":")[0] for path in kafka}
    print(f"{len(requests)} requests, {len(kafka)} fields, {len(found)} differences")

    patterns = [pattern for entry in LISTED["difference"] for pattern in entry["fields"]]
    unlisted = [line for line in found if not any(fnmatchcase(line, p) for p in patterns)]
    outdated = [p for p in patterns if not any(fnmatchcase(line, p) for line in found)]
    assert not unlisted, "not in differences.toml:\n" + "\n".join(unlisted)
    assert not outdated, "in differences.toml, but the same:\n" + "\n".join(outdated)


def test_what_is_listed_as_better_has_its_test() -> None:
    tests = "".join(file.read_text() for file in SOURCES.glob("quick/*.py"))
    assert [it["test"] for it in LISTED["better"] if f"def {it['test']}(" not in tests] == []
