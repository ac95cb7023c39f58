"""Loses brokers of a cluster, and waits for what its commands say."""

import re
import shutil
from pathlib import Path

from harness.brokers import Highwater
from harness.processes import wait_for

SETTINGS = {"cluster.balancing": "off", "cluster.controller_voters": 1}


def told(cluster: Highwater, command: str, pattern: str) -> str:
    """Waits until `command` prints something that matches, and returns that."""

    def find() -> re.Match[str] | None:
        result = cluster.attempt(command)
        return re.search(pattern, result.stdout + result.stderr)

    return wait_for(f"{pattern} from {command}", find)[0]


def lose_disks(cluster: Highwater, folder: Path, *brokers: int) -> None:
    for broker in brokers:
        cluster.kill(broker)
        shutil.rmtree(folder / f"data-{broker}")
    for broker in brokers:
        told(cluster, f"cluster replace {broker}", "empty data directory")
    cluster.start(*brokers)
