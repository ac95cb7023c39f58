"""Burrow computes a group's lag from `__consumer_offsets`."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

from harness.brokers import write_properties
from harness.java import java
from harness.processes import TIMEOUT_S, Process, connect, free_address, require, wait_for
from harness.rdkafka import Client

CONFIG = """
[general]
pidfile = "{folder}/burrow.pid"

[zookeeper]
servers = ["{zookeeper}"]

[httpserver.default]
address = "{http}"

[client-profile.kafka]
kafka-version = "1.1.0"

[cluster.local]
class-name = "kafka"
servers = ["{bootstrap}"]
client-profile = "kafka"
topic-refresh = 1
offset-refresh = 1

[consumer.local]
class-name = "kafka"
cluster = "local"
servers = ["{bootstrap}"]
client-profile = "kafka"

[evaluator.default]
class-name = "caching"
expire-cache = 1
"""


def is_serving(zookeeper: str) -> bool:
    """ZooKeeper listens before it serves, and Burrow ends if it is turned away."""
    with suppress(OSError), connect(zookeeper) as connection:
        connection.sendall(b"srvr")
        return b"Mode: standalone" in connection.makefile("rb").read()
    return False


def test_burrow_shows_lag(bootstrap: str, client: Client, group: str, tmp_path: Path) -> None:
    require("Burrow")
    topic = client.create_topic()
    client.produce(topic, map(str, range(10)))
    client.commit(group, topic, 1)
    zookeeper, http = free_address(), free_address()
    config = CONFIG.format(folder=tmp_path, zookeeper=zookeeper, http=http, bootstrap=bootstrap)
    (tmp_path / "burrow.toml").write_text(config)
    host, port = zookeeper.split(":")
    zoo = {"clientPortAddress": host, "clientPort": port, "admin.enableServer": "false"}
    zoo_config = write_properties(tmp_path / "zoo.cfg", {"dataDir": tmp_path, **zoo})

    def ask(path: str) -> Any:
        try:
            with urlopen(f"http://{http}/v3/kafka/local/{path}", timeout=TIMEOUT_S) as answer:
                return json.load(answer)
        except URLError:
            return {}

    # Burrow needs ZooKeeper for its own locks, and Spark's jars have one.
    server = java("org.apache.zookeeper.server.ZooKeeperServerMain", "spark")
    server.insert(1, "-Djava.net.preferIPv4Stack=true")
    with Process(tmp_path / "zookeeper.log", *server, zoo_config):
        wait_for("ZooKeeper", lambda: is_serving(zookeeper))
        with Process(tmp_path / "burrow.log", "Burrow", "-config-dir", tmp_path):
            wait_for("the topic's end", lambda: ask(f"topic/{topic}").get("offsets") == [10])
            client.commit(group, topic, 3)
            lag = f"consumer/{group}/lag"
            wait_for("a lag of 7", lambda: ask(lag).get("status", {}).get("totallag") == 7)
