"""confluent-kafka's own tests of its share consumer, against three brokers.

Its packages do not carry them. CONFLUENT_KAFKA_SOURCE is the absolute path of a checkout of
confluentinc/confluent-kafka-python, at the version in requirements.txt.

Each of its files gets a cluster and a pytest of its own, which is this file run as a program.
"""

import os
import shlex
import sys
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch
from xml.etree import ElementTree

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness.brokers import Highwater
from harness.java import java
from harness.processes import SOURCES, free_address, run
from harness.rdkafka import Client

CHECKOUT = os.environ.get("CONFLUENT_KAFKA_SOURCE", "")
SUITE = Path(CHECKOUT, "tests/integration/share_consumer")

LEFT_OUT = [
    # It counts an offset for a commit, which takes none (decision 0013).
    "test_read_committed_delivers_committed_transactions_with_marker_gap",
    # The suite skips it, because the client crashes.
    "test_throttle_cb_reentrant_call_raises_state",
]
TIMEOUT_S = 1800


def suite_files() -> list[str]:
    return sorted(file.name for file in SUITE.glob("test_*.py")) or ["unknown"]


def write_configs_script(kafka_home: Path) -> None:
    script = kafka_home / "bin/kafka-configs.sh"
    script.parent.mkdir()
    command = shlex.join(java("org.apache.kafka.tools.ConfigCommand"))
    script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    script.chmod(0o755)


@pytest.mark.skipif(
    not CHECKOUT, reason="CONFLUENT_KAFKA_SOURCE names no checkout of confluent-kafka-python"
)
@pytest.mark.timeout(2 * TIMEOUT_S)
@pytest.mark.parametrize("file", suite_files())
def test_share_consumer(tmp_path: Path, file: str) -> None:
    assert (SUITE / file).exists(), f"{SUITE} has no tests: correct CONFLUENT_KAFKA_SOURCE"
    write_configs_script(tmp_path)
    registry, report = free_address(), tmp_path / "report.xml"
    cluster = Highwater(tmp_path, 3)
    cluster.configure(1, {"server.web.address": registry})
    with cluster:
        Client(cluster.bootstrap).wait_for_brokers(3)
        variables = [
            f"BROKERS={cluster.bootstrap}",
            f"SR_URL=http://{registry}",
            f"KAFKA_HOME={tmp_path}",
            f"PYTHONPATH={CHECKOUT}:{SOURCES}",
        ]
        options = ["-q", "--tb=short", "-p", "no:cacheprovider", f"--junitxml={report}"]
        command = [sys.executable, __file__, *options, SUITE / file]
        run("env", *variables, *command, timeout_s=TIMEOUT_S)
    # Some skip, and thereby succeed, where a broker refuses a config or delivers too little.
    skipped = {
        case.get("name"): skip.get("message")
        for case in ElementTree.parse(report).iter("testcase")
        for skip in case.iter("skipped")
    }
    assert not skipped


class Adapter:
    """A plugin for the suite's pytest."""

    def pytest_collection_modifyitems(self, items: list[pytest.Function]) -> None:
        items[:] = [item for item in items if item.originalname not in LEFT_OUT]

    def pytest_sessionstart(self) -> None:
        """The suite counts on brokers whose locks last a second, which is a group's config here.

        It configures each group before using it, so that call is preceded by one for the lock.
        """
        alter, known = AdminClient.incremental_alter_configs, set[str]()
        lock = ConfigEntry(
            "share.record.lock.duration.ms", "1000", incremental_operation=AlterConfigOpType.SET
        )

        def alter_lock_first(admin: AdminClient, groups: list[ConfigResource]) -> Any:
            for name in {group.name for group in groups} - known:
                known.add(name)
                group = ConfigResource(ConfigResource.Type.GROUP, name, incremental_configs=[lock])
                alter(admin, [group])[group].result()
            return alter(admin, groups)

        patch.object(AdminClient, "incremental_alter_configs", alter_lock_first).start()


if __name__ == "__main__":
    # The suite imports this launcher of Apache Kafka, and does not call it if BROKERS is set.
    sys.modules["trivup.clusters.KafkaCluster"] = Mock()
    sys.exit(pytest.main(plugins=[Adapter()]))
