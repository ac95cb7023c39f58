"""Files that fail while their broker runs."""

import os
from pathlib import Path

from harness.brokers import Highwater, binary
from harness.processes import Process, require, wait_for
from harness.rdkafka import Client, retried, values

UNREADABLE_STATUS = 74
# Otherwise a start would write the records again from its own journal.
SHORT_JOURNAL = {"storage.checkpoint_interval_bytes": 4096}


def test_a_broker_ends_at_a_lost_page_and_its_restart_repairs_it(tmp_path: Path) -> None:
    with Highwater(tmp_path, 3, SHORT_JOURNAL) as cluster:
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(3)
        topic = client.create_topic()
        texts = [f"marked-{number:0100}" for number in range(500)]
        for first in range(0, len(texts), 100):
            client.produce(topic, texts[first : first + 100])
        assert values(client.read(topic)) == texts

        leader = retried(lambda: client.partitions(topic)[0].leader)
        files = (tmp_path / f"data-{leader}").glob("**/*.segment")
        (segment,) = [file for file in files if texts[-1].encode() in file.read_bytes()]
        os.truncate(segment, 4096)
        consume = [binary("highwater"), "--brokers", cluster.grpc, "consume", topic, "-e"]
        with Process(tmp_path / "consume.log", *consume) as consumer:
            assert cluster.process(leader).wait() == UNREADABLE_STATUS
            assert f" of {segment}: " in cluster.process(leader).output()
            assert consumer.wait() == 0
            assert [word for word in consumer.output().split() if "marked" in word] == texts

        cluster.start(leader)
        cluster.cli("cluster health --wait")
        transfer = f"cluster transfer-leader {topic} 0 --to {leader}"
        wait_for("its leadership", lambda: cluster.attempt(transfer).returncode == 0)
        assert values(client.read(topic)) == texts
        assert "is corrupt" in cluster.process(leader).output()
        cluster.cli(f"cluster scrub {topic}")


def test_a_broker_ends_at_a_lost_page_that_only_the_kernel_touches(tmp_path: Path) -> None:
    require("kcat")
    with Highwater(tmp_path) as broker:
        client = Client(broker.bootstrap)
        topic = client.create_topic()
        client.produce(topic, "a")
        client.produce(topic, ["marked" * 1000])
        assert len(client.read(topic)) == 2
        (segment,) = [it for it in tmp_path.glob("**/*.segment") if b"marked" in it.read_bytes()]
        os.truncate(segment, 8192)
        # With a number for its offset, it asks nothing that would load the batch anew.
        consume = f"kcat -b {broker.bootstrap} -C -t {topic} -p 0 -o 1"
        with Process(tmp_path / "kcat.log", *consume.split()):
            assert broker.process(1).wait() == UNREADABLE_STATUS
