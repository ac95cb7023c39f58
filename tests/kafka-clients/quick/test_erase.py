"""Erasures, judged by a scan of all files and by what Kafka clients read afterwards."""

import json
import re
import shutil
import zlib
from collections.abc import Iterator
from compression import zstd
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.java import tool
from harness.pages import DOCS, Terminal, steps
from harness.processes import wait_for
from harness.rdkafka import Client, values

KEY = "ada-lovelace"
SECRET = "secret-of-ada"
EVICTING = "-c local.retention.ms=0"


def with_bucket(folder: Path) -> dict[str, Any]:
    (folder / "bucket").mkdir()
    return {
        "remote.url": folder / "bucket",
        "remote.check_ms": 20,
        "remote.chunk_bytes": 1024,
        "remote.point_interval_ms": 1000,
    }


def readings(content: bytes) -> Iterator[bytes]:
    """A file's bytes, and whatever can be decompressed from anywhere in them."""
    yield content
    for found in re.finditer(b"\x1f\x8b\x08", content):
        with suppress(zlib.error):
            yield zlib.decompressobj(31).decompress(memoryview(content)[found.start() :])
    for found in re.finditer(rb"\x28\xb5\x2f\xfd", content):
        with suppress(zstd.ZstdError):
            yield zstd.ZstdDecompressor().decompress(content[found.start() : found.end() + 65536])


def files_with(folder: Path, *texts: str) -> list[Path]:
    """Of all data directories, the brokers' own logs and the bucket."""
    found = []
    for path in filter(Path.is_file, folder.rglob("*")):
        with suppress(FileNotFoundError):
            parts = readings(path.read_bytes())
            if any(text.encode() in part for part in parts for text in texts):
                found.append(path)
    return found


def status(brokers: Highwater) -> Any:
    return brokers.cli_json("erase status 1")


def wait_for_step(brokers: Highwater, *names: str) -> None:
    wait_for(f"the step {names[0]}", lambda: status(brokers)["step"] in names)


def wait_for_obstacle(brokers: Highwater, text: str) -> None:
    wait_for(text, lambda: text in " ".join(status(brokers)["waits_for"]))


def wait_for_eviction(brokers: Highwater, topic: str, end: int) -> None:
    def is_evicted() -> bool:
        partition = brokers.cli_json(f"topic describe {topic}")[0]["partitions"][0]
        return bool(partition.get("remote", {}).get("local_start_offset", 0) >= end)

    wait_for("the eviction", is_evicted)


def write(client: Client, topic: str, codecs: list[str], count: int) -> dict[int, str]:
    """Every third record is to be erased, and so is the last. Returns the others by offset."""
    kept = {}
    for codec in codecs:
        records = [
            {"key": KEY, "value": SECRET * 9}
            if at % 3 == 0
            else {"key": "bob", "value": f"{at:99}"}
            for at in range(3 * count + 1)
        ]
        settings = {"compression.type": codec, "batch.num.messages": 4, "linger.ms": 100}
        for report in client.send(topic, records, settings):
            assert report.error() is None
            if report.key() == b"bob":
                kept[report.offset() or 0] = values([report])[0]
    return kept


def read(client: Client, topic: str) -> dict[int, str]:
    records = client.read(topic, {"isolation.level": "read_uncommitted"})
    return {one.offset() or 0: text for one, text in zip(records, values(records), strict=True)}


def test_the_guide_to_erasing_prints_what_it_shows(tmp_path: Path) -> None:
    played = list(steps((DOCS / "run" / "erase.md").read_text()))
    assert len(played) > 5, "the search for commands is broken"
    with Highwater(tmp_path) as broker, Terminal(tmp_path) as terminal:
        terminal.enter(f"export HIGHWATER_BROKERS={broker.grpc}")
        for step in played:
            terminal.play(step)


def test_nothing_is_left_anywhere_although_brokers_are_killed_and_replicas_move(
    tmp_path: Path,
) -> None:
    with Highwater(tmp_path, 3, with_bucket(tmp_path)) as brokers:
        client = Client(brokers.bootstrap)
        brokers.cli(f"topic create evicted -p 1 -r 3 {EVICTING}")
        brokers.cli("topic create local -p 1 -r 2")
        codecs = ["none", "gzip", "zstd"]
        kept = {topic: write(client, topic, codecs, 60) for topic in ("evicted", "local")}
        wait_for_eviction(brokers, "evicted", max(kept["evicted"]))
        brokers.cli("remote backup")
        assert list((tmp_path / "bucket").rglob("*.page"))
        assert len(files_with(tmp_path, SECRET)) > 30

        brokers.cli(f"erase evicted local --key {KEY} --drop-backups")
        later = ["disks", "backups", "complete"]
        for victim, replicas in [(1, "2,3"), (2, "1,3"), (3, "1,2")]:
            brokers.kill(victim)
            brokers.start(victim)
            brokers.cli(f"cluster move local 0 --to {replicas} --wait")
            wait_for_step(brokers, *later[victim - 1 :])

        assert files_with(tmp_path, KEY, SECRET) == []
        places = brokers.cli_json("erase verify 1")
        assert [place["matches"] for place in places] == [0] * 4
        assert places[-1]["records"] >= len(kept["evicted"])
        for topic, records in kept.items():
            assert read(client, topic) == records
            arguments = f"--topic {topic} --partition 0 --offset 0 --max-messages {len(records)}"
            printed = tool("consumer.ConsoleConsumer", brokers.bootstrap, arguments)
            assert printed.split()[: len(records)] == " ".join(records.values()).split()
            assert brokers.cli(f"consume {topic} -o -1 -e -f %o") == str(max(records))
        (new,) = client.send("evicted", [{"key": KEY, "value": "written later"}])
        wait_for_eviction(brokers, "evicted", (new.offset() or 0) + 1)
        assert brokers.cli(f"consume evicted --key {KEY} -e") == "written later\n"


def test_a_restore_from_an_older_point_erases_again(tmp_path: Path) -> None:
    settings = {**with_bucket(tmp_path), "remote.chunk_bytes": 1 << 20}
    with Highwater(tmp_path, settings=settings) as broker:
        broker.cli(f"topic create t {EVICTING}")
        kept = write(Client(broker.bootstrap), "t", ["none"], 10)
        point = broker.cli_json("remote backup")["point"]
        broker.cli(f"erase t --key {KEY}")
        wait_for_step(broker, "backups")
        assert status(broker)["older_points"] > 0
        assert broker.attempt("erase verify 1").returncode == 1

        broker.cli(f"remote restore --topic t --point {point} --as old --yes")
        assert status(broker)["topics"] == ["old", "t"]
        wait_for_step(broker, "backups")
        assert read(Client(broker.bootstrap), "old") == kept

        broker.kill(1)
        shutil.rmtree(tmp_path / "data-1")
        broker.start(1)
        broker.cli(f"remote restore --point {point} --yes")
        wait_for_step(broker, "backups")
        wait_for_obstacle(broker, "deletion freeze")
        assert read(Client(broker.bootstrap), "t") == kept
        assert files_with(tmp_path / "data-1", KEY, SECRET) == []


def test_a_topic_that_was_deleted_before_the_request_is_erased_when_restored(
    tmp_path: Path,
) -> None:
    settings = {**with_bucket(tmp_path), "remote.chunk_bytes": 1 << 20}
    with Highwater(tmp_path, settings=settings) as broker:
        broker.cli("topic create other")
        broker.cli("topic create t -p 1")
        kept = write(Client(broker.bootstrap), "t", ["none"], 10)
        point = broker.cli_json("remote backup")["point"]
        broker.cli("topic delete t --yes")
        asked = broker.attempt(f"erase --all-topics --key {KEY}")
        assert "no record has 1 of the keys" in asked.stderr

        broker.cli(f"remote restore --topic t --point {point} --yes")
        wait_for_step(broker, "backups")
        assert read(Client(broker.bootstrap), "t") == kept

        broker.kill(1)
        shutil.rmtree(tmp_path / "data-1")
        broker.start(1)
        broker.cli(f"remote restore --point {point} --yes")
        wait_for_step(broker, "backups")
        assert read(Client(broker.bootstrap), "t") == kept


def test_copies_that_it_cannot_erase_keep_it_from_completing(tmp_path: Path) -> None:
    with Highwater(tmp_path, settings=with_bucket(tmp_path)) as broker:
        broker.cli(f"topic create t {EVICTING}")
        wait_for_eviction(broker, "t", max(write(Client(broker.bootstrap), "t", ["none"], 10)))
        broker.cli("remote backup")
        broker.cli("remote restore --topic t --as earlier --yes")
        quarantine = tmp_path / "data-1" / "quarantine"
        quarantine.mkdir(exist_ok=True)
        (quarantine / "old.segment").write_text(SECRET)

        broker.cli(f"erase t --key {KEY} --drop-backups")
        wait_for_obstacle(broker, "quarantine/old.segment")
        shutil.rmtree(quarantine)
        wait_for_obstacle(broker, "still holds erased records")
        broker.cli(f"erase earlier --key {KEY} --drop-backups --wait")
        wait_for_step(broker, "complete")
        assert files_with(tmp_path, KEY, SECRET) == []


def test_keys_with_schemas_compacted_topics_and_dead_letters_are_covered(tmp_path: Path) -> None:
    with Highwater(tmp_path) as broker:
        broker.cli("schema add names-value - --type avro", '"string"')
        broker.cli("topic create users --compact -p 3")
        for key, value in [(KEY, SECRET), ("bob", "kept")]:
            line = json.dumps({"key": key, "value": value})
            broker.cli("produce users --format json --key-schema names-value", line)
        broker.cli("topic create jobs -p 1")
        broker.cli("topic create failed -p 1 -c errors.deadletterqueue.group.enable=true")
        broker.cli("group alter mail -c errors.deadletterqueue.topic.name=failed")
        broker.cli("group alter mail -c share.delivery.count.limit=2")
        job = json.dumps({"key": KEY, "value": SECRET})
        broker.cli("produce jobs --format json", job)
        broker.attempt("queue work mail jobs -e -- false")
        wait_for("the dead letter", lambda: SECRET in broker.cli("consume failed -e"))
        broker.cli("produce jobs --format json", f'{job}\n{{"key":"bob","value":"next"}}\n{job}')

        assert broker.cli_json(f"erase users jobs --key {KEY}")["topics"] == [
            "failed",
            "jobs",
            "users",
        ]
        wait_for_obstacle(broker, "to see the tombstones")
        records = Client(broker.bootstrap).read("users")
        erased = [one.value() for one in records if KEY.encode() in (one.key() or b"")]
        assert erased == [SECRET.encode(), None]
        broker.cli("topic alter users -c delete.retention.ms=0 --yes")
        wait_for_step(broker, "complete")

        assert files_with(tmp_path, KEY, SECRET) == []
        assert broker.cli("consume users -e") == "kept\n"
        assert broker.cli("queue work mail jobs -e -- cat") == "next"


def test_the_failed_records_of_apps_are_found_at_every_coordinator(tmp_path: Path) -> None:
    apps = [f"app{number}" for number in range(6)]
    with Highwater(tmp_path, 3) as cluster:
        cluster.cli("topic create orders other bystander-plan bystander-dead -p 1")
        cluster.cli("group seek bystander --to start --topics other")
        companions = ["app0-late", "app0-retry.orders", *(f"{app}-dead" for app in apps)]
        plans = [f"{app}-plan" for app in apps]
        cluster.cli(f"topic create {' '.join(companions + plans)} -p 1")
        for app in apps:
            cluster.cli(f"group seek {app} --to start --topics orders")

        erasure = cluster.cli_json(f"erase orders --key {KEY}")
        assert erasure["topics"] == sorted([*companions, "orders"])


def test_the_dead_letters_of_a_hidden_group_are_erased_or_the_erasure_is_refused(
    tmp_path: Path,
) -> None:
    password = tmp_path / "password"
    password.write_text("a long enough password")
    with Highwater(tmp_path) as broker:
        broker.cli("topic create jobs -p 1")
        broker.cli("topic create failed -p 1 -c errors.deadletterqueue.group.enable=true")
        broker.cli("group alter mail -c errors.deadletterqueue.topic.name=failed")
        broker.cli("group alter mail -c share.delivery.count.limit=2")
        broker.cli("produce jobs --format json", json.dumps({"key": KEY, "value": SECRET}))
        broker.attempt("queue work mail jobs -e -- false")
        wait_for("the dead letter", lambda: SECRET in broker.cli("consume failed -e"))
        broker.cli(f"user create admin --admin --new-password-file {password}")
        for user in ["blind", "reader", "clerk"]:
            broker.cli(f"user create {user} --new-password-file {password}")
            broker.cli(f"grant {user} read,delete,describe-configs topic jobs")
        broker.cli("grant reader read topic failed")
        broker.cli("grant clerk read,delete,describe-configs topic failed")
        broker.stop(1)
        broker.configure(1, {"auth.methods": "scram"})
        broker.start(1)

        erase = f"erase jobs --key {KEY} --wait --password-file {password} --user"
        for user, cause in [("blind", "a topic that you may not see"), ("reader", "topic failed")]:
            refused = broker.attempt(f"{erase} {user}")
            assert refused.returncode == 1
            assert cause in refused.stderr
        assert broker.cli_json(f"{erase} clerk")["topics"] == ["failed", "jobs"]
        assert files_with(tmp_path, KEY, SECRET) == []


def test_a_user_who_cannot_see_all_the_records_is_refused(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("a long enough password")
    with Highwater(tmp_path) as broker:
        broker.cli("topic create users")
        broker.cli("topic create hidden")
        broker.cli("schema add hidden-key - --type avro", '"string"')
        line = json.dumps({"key": KEY, "value": SECRET})
        broker.cli("produce users --format json --key-schema hidden-key", line)
        broker.cli(f"user create admin --admin --new-password-file {password}")
        broker.cli(f"user create clerk --new-password-file {password}")
        broker.cli("grant clerk read,delete,describe-configs topic *")
        broker.cli("grant clerk describe topic hidden --deny")
        broker.stop(1)
        broker.configure(1, {"auth.methods": "scram"})
        broker.start(1)

        for scope, cause in [("--all-topics", "every topic"), ("users", "the schema 1")]:
            refused = broker.attempt(
                f"erase {scope} --key {KEY} --user clerk --password-file {password}"
            )
            assert refused.returncode == 1
            assert cause in refused.stderr
        assert broker.cli_json(f"erase status --user admin --password-file {password}") == []


def test_a_purge_on_request_has_no_limit_on_what_it_copies(tmp_path: Path) -> None:
    with Highwater(tmp_path, settings={"storage.purge_copy_bytes": 0}) as broker:
        broker.cli("topic create t -p 1")
        broker.cli("produce t", SECRET)
        broker.cli("produce t", "kept\n" * 10_000)
        broker.cli("topic trim t --before 1 --yes")
        assert files_with(tmp_path, SECRET)
        assert broker.cli_json("erase --purge --wait")["step"] == "complete"
        assert files_with(tmp_path, SECRET) == []
        assert broker.cli("consume t -e") == "kept\n" * 10_000
