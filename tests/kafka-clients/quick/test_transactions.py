"""Transactions of Kafka's clients: read over gRPC, and exactly once under faults."""

import os
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.brokers import Highwater
from harness.java import java, tool
from harness.processes import SOURCES, Process, wait_for
from harness.proxy import Proxy
from harness.rdkafka import Client, retried, values

PRODUCE, END_TXN, TXN_OFFSET_COMMIT = 0, 26, 28
INPUT_INTERVAL_S = 10


def test_a_commit_leaves_no_lag(highwater: Highwater, client: Client, topic: str) -> None:
    client.transact(topic, ["first", "aborted", "second"])
    assert highwater.cli(f"consume {topic} -n 2").split() == ["first", "second"]
    client.commit(topic, topic, (client.read(topic)[-1].offset() or 0) + 1)
    assert highwater.cli_json(f"group describe {topic}")[0]["lag"] == 0
    arguments = f"--describe --group {topic} --timeout 60000"
    described = tool("consumer.group.ConsumerGroupCommand", highwater.bootstrap, arguments)
    # Group, topic, partition, committed offset, end and lag. Only the abort took an offset.
    assert f"{topic} {topic} 0 4 4 0 " in described


@pytest.mark.parametrize("library", ["librdkafka", "java"])
def test_each_record_is_copied_exactly_once(tmp_path: Path, library: str) -> None:
    script = str(SOURCES / "harness/copier.py")
    program = java("Copier") if library == "java" else [sys.executable, script]
    texts: list[str] = []
    cluster, proxy = Highwater(tmp_path, size=3), Proxy(brokers=3)
    for broker in (1, 2, 3):
        cluster.configure(broker, proxy.listener_of(broker))
    with cluster, proxy, ExitStack() as stack:
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(3)
        for topic in ("input", "output"):
            client.create_topic(4, name=topic)

        def start(name: str) -> Process:
            log = tmp_path / f"{name}.log"
            return stack.enter_context(Process(log, *program, proxy.bootstrap, name))

        def has_two_members() -> bool:
            return len(client.describe_group("copy").members) == 2

        def make_busy(copier: Process) -> None:
            before, input_due = copier.output().count("copied"), 0.0

            def has_committed() -> bool:
                nonlocal input_due
                # In a rebalance, the other member may copy all of it.
                if time.monotonic() > input_due:
                    texts.extend([f"{len(texts) + number:04}" for number in range(16)])
                    client.produce("input", texts[-16:])
                    input_due = time.monotonic() + INPUT_INTERVAL_S
                return copier.output().count("copied") > before

            wait_for("a commit", has_committed)

        first = start("first")
        make_busy(first)
        first.kill()
        first = start("first")
        for api_key in (PRODUCE, TXN_OFFSET_COMMIT, END_TXN):
            proxy.cut_at_response_to(api_key)
            make_busy(first)
            wait_for("the cut", proxy.has_cut)
        for broker in (1, 2, 3):
            make_busy(first)
            cluster.kill(broker)
            cluster.start(broker)
        make_busy(first)
        os.kill(first.pid, signal.SIGSTOP)
        second = start("second")
        make_busy(second)
        os.kill(first.pid, signal.SIGCONT)
        retried(has_two_members)
        make_busy(first)
        wait_for("all offsets", lambda: cluster.cli_json("group describe copy")[0]["lag"] == 0)
        wait_for("all copies", lambda: len(set(values(client.read("output")))) == len(texts))
        assert sorted(values(client.read("output"))) == texts
