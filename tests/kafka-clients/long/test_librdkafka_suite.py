"""Those of librdkafka's own tests that use a broker, against three brokers."""

import re
import shlex
import socket
from pathlib import Path

import pytest

from harness.brokers import Highwater, write_properties
from harness.java import java
from harness.processes import INSTALLED, require, run
from harness.rdkafka import Client

SUITE = INSTALLED / "librdkafka/source/librdkafka/tests"
RUNNER = INSTALLED / "librdkafka/build/tests/test-runner"

SKIPPED = {
    "needs a cluster with logins": "0109 0115 0119 0126 0135 0142",
    "tests the client against its own mock broker": "0139 0150",
    "needs RapidJSON in librdkafka's build": "0053 0098 0101 0110",
    "needs the certificates of librdkafka's own cluster tool": "0097",
    "needs a broker older than Kafka 4": "0092",
    "measures latency": "0055 0127",
    "is disabled by librdkafka as a known issue": "0028 0047",
}
# Of these tests, only the subtests with such a text in their names run. Left out are:
# - 0081, AlterConfigs and IncrementalAlterConfigs: they change configs of single brokers.
# - 0081, DescribeConsumerGroups: its cleanup waits exactly one session timeout for static members
#   to expire, and Highwater removes them at its next tick. Its variant with authorized operations
#   needs a cluster with logins.
# - 0137, control_msgs: it counts an offset for a commit, which takes none (decision 0013).
# - 0177, dynamic_committed_to_uncommitted: so do these two.
SUBTESTS = {
    "0081": [
        *("CreateTopics", "DeleteTopics", "CreatePartitions", "DeleteRecords", "ListOffsets"),
        *("DescribeConfigs", "ListConsumerGroups", "DeleteGroups", "ConsumerGroupOffsets"),
        *("DescribeTopics", "DescribeCluster", "Acls", "UserScramCredentials", "unclean_destroy"),
    ],
    "0137": ["batch_with", "store_offset", "eof_position"],
    "0177": [
        *("_transaction", "control_records", "interleaved_producers", "mixed_txn_non_txn"),
        *("dynamic_uncommitted_to_committed", "interval_abort_pattern", "two_groups"),
    ],
}
TIMEOUT_S = 1800
# The tests from this number on are not meant to run unattended, or need no broker.
FIRST_MANUAL = "0190"


def broker_tests() -> list[tuple[str, str, str]]:
    """Number, scenario and subtests of each run, from the table in the suite's test.c."""
    if not SUITE.exists():
        return [("unknown", "default", "")]
    rows = re.findall(
        r"(?s)_TEST\((\d{4})(.*?)(?=_TEST\(|\{NULL\})", (SUITE / "test.c").read_text()
    )
    return sorted(
        {
            (number, "noautocreate" if "noautocreate" in options else "default", subtests)
            for number, options in rows
            if "TEST_F_LOCAL" not in options and number < FIRST_MANUAL
            for subtests in SUBTESTS.get(number, [""])
        }
    )


def write_topics_script(kafka_path: Path) -> None:
    script = kafka_path / "bin/kafka-topics.sh"
    script.parent.mkdir()
    command = shlex.join(java("org.apache.kafka.tools.TopicCommand"))
    script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    script.chmod(0o755)


@pytest.mark.timeout(2 * TIMEOUT_S)
@pytest.mark.parametrize(("number", "scenario", "subtests"), broker_tests())
def test_librdkafka(tmp_path: Path, number: str, scenario: str, subtests: str) -> None:
    require("cmake", "c++")
    for reason, numbers in SKIPPED.items():
        if number in numbers.split():
            pytest.skip(reason)
    settings = {
        "server.kafka.auto_create_topics": str(scenario == "default").lower(),
        "topics.default_partitions": 4,
        # The suite counts on Kafka's default delay.
        "groups.initial_rebalance_delay_ms": 3000,
    }
    write_topics_script(tmp_path)
    with Highwater(tmp_path, 3, settings) as cluster, socket.socket() as refusing:
        if number == "0019":
            # It connects to this port, and expects that nobody listens there.
            refusing.bind(("127.0.0.1", 65531))
        Client(cluster.bootstrap).wait_for_brokers(3)
        config = {"bootstrap.servers": cluster.bootstrap, "test.timeout.multiplier": 3}
        variables = [
            f"RDKAFKA_TEST_CONF={write_properties(tmp_path / 'test.conf', config)}",
            "TEST_KAFKA_VERSION=4.4.0",
            f"TEST_SCENARIO={scenario}",
            f"TESTS={number}",
            f"SUBTESTS={subtests}",
            f"KAFKA_PATH={tmp_path}",
            f"BROKERS={cluster.bootstrap}",
            # With this, most of the suite tolerates a slow machine.
            "CI=true",
        ]
        summary = run("env", "-C", SUITE, *variables, RUNNER, "-L", timeout_s=TIMEOUT_S)
    assert re.search(rf"{number}\w+ +\| +PASSED", summary), summary[-2000:]
