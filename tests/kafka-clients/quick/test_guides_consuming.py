"""Plays the guides to queues, groups, transactions and compaction."""

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Producer

from harness.brokers import Highwater
from harness.java import java
from harness.pages import DOCS, Step, Terminal, matches, steps
from harness.processes import TIMEOUT_S, Process, require, wait_for

# `highwater dev` takes no settings, and its cleaner would need a minute.
SETTINGS: dict[str, object] = {"compaction.check_ms": 100, "groups.initial_rebalance_delay_ms": 0}
# Reads whose output the page shows as it is after a while.
LOOKS = re.compile(r"highwater (topic explain|consume profiles) ")
# The rest of the program around the Java sample of the guide to queues.
SHARE_CONSUMER = """
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

boolean send(ConsumerRecord<String, String> record) {
    short delivery = record.deliveryCount().orElseThrow();
    IO.println(record.value() + ", delivery " + delivery);
    return delivery > 1;
}

void main(String[] arguments) {
    var props = new Properties();
    props.put("bootstrap.servers", arguments[0]);
    SAMPLE
}
"""


def steps_of(page: str) -> list[Step]:
    """Leaves out programs and Kafka's scripts, which other tests run."""
    text = re.sub(r"(?ms)^```(rust|java)\b.*?^```$", "", (DOCS / page).read_text())
    played = [step for step in steps(text) if not step.command.startswith("kafka-")]
    assert len(played) > 5, "the search for commands is broken"
    return played


@dataclass
class Reader:
    broker: Highwater
    terminal: Terminal

    def play(self, step: Step) -> None:
        command = step.command.replace("127.0.0.1:9092", self.broker.bootstrap)
        if LOOKS.match(command):
            wait_for(command, lambda: matches(step.output, self.terminal.enter(command)))
        elif "delivery 2" in step.output:
            # On a busy machine, the retry can be due before the next job has begun.
            printed = self.terminal.enter(command)
            assert sorted(printed.splitlines()) == sorted(step.output.splitlines())
        else:
            self.terminal.play(Step(command, step.output))


@contextmanager
def reading(folder: Path) -> Iterator[Reader]:
    with Highwater(folder, settings=SETTINGS) as broker, Terminal(folder) as terminal:
        terminal.enter(f"export HIGHWATER_BROKERS={broker.grpc}")
        yield Reader(broker, terminal)


def play(page: str, folder: Path) -> None:
    with reading(folder) as reader:
        for step in steps_of(page):
            reader.play(step)


def test_the_guide_to_queues(tmp_path: Path) -> None:
    play("build/queues.md", tmp_path)


def test_the_java_worker_releases_a_job_and_then_accepts_it(tmp_path: Path) -> None:
    (sample,) = re.findall(r"(?ms)^```java\n(.*?)^```$", (DOCS / "build/queues.md").read_text())
    source = tmp_path / "Worker.java"
    source.write_text(SHARE_CONSUMER.replace("SAMPLE", sample))
    command = java(str(source))
    with Highwater(tmp_path, settings=SETTINGS) as broker:
        broker.cli("topic create emails")
        broker.cli("group alter mail -c share.auto.offset.reset=earliest")
        broker.cli("produce emails", "ada\n")
        with Process(tmp_path / "worker.log", *command, broker.bootstrap) as worker:
            worker.wait_for_output("ada, delivery 2")
            finished = "...\nemails 0 1 0 0 0 0 0 0..."
            wait_for("the accept", lambda: matches(finished, broker.cli("group describe mail")))


def test_the_guide_to_groups_of_kafka_clients(tmp_path: Path) -> None:
    require("kcat")
    play("build/kafka-groups.md", tmp_path)


def test_the_console_consumer_prints_a_commit(tmp_path: Path) -> None:
    require("jq")
    consumer = shlex.join(java("org.apache.kafka.tools.consumer.ConsoleConsumer"))
    page = (DOCS / "build/kafka-groups.md").read_text()
    (script,) = (step.command for step in steps(page) if step.command.startswith("kafka-"))
    with reading(tmp_path) as reader:
        reader.broker.cli("topic create orders")
        reader.broker.cli("produce orders", "1\n2\n3\n")
        reader.broker.cli("consume orders -g billing -o start -e")
        reader.terminal.enter(
            f'kafka-console-consumer.sh() {{ {consumer} "$@" --max-messages 1; }}'
        )
        printed = reader.terminal.enter(script.replace("localhost:9092", reader.broker.bootstrap))
        assert '{"group":"billing","topic":"orders","partition":0}' in printed
        assert '"offset":3,' in printed


def test_the_guide_to_managing_groups(tmp_path: Path) -> None:
    play("run/groups.md", tmp_path)


def test_the_guide_to_compaction(tmp_path: Path) -> None:
    play("build/compaction.md", tmp_path)


def test_the_guide_to_transactions(tmp_path: Path) -> None:
    require("kcat")
    with reading(tmp_path) as reader:
        for step in steps_of("build/transactions.md"):
            if step.command.startswith("highwater topic explain"):
                # The page supposes that this producer has left a transaction open.
                teller = Producer(
                    {"bootstrap.servers": reader.broker.bootstrap, "transactional.id": "teller-1"}
                )
                teller.init_transactions(TIMEOUT_S)
                teller.begin_transaction()
                teller.produce("accounts", "-100", "alice")
                assert teller.flush(TIMEOUT_S) == 0
            reader.play(step)
