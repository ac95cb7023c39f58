"""kafka-clients, and the command-line tools that come with Kafka."""

import json
import re
from functools import partial
from pathlib import Path

import pytest

from harness.java import java, tool
from harness.processes import SOURCES, run, wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, unique_name

SCENARIOS = re.findall(r"public void (\w+)", (SOURCES / "java/kafka/Scenarios.java").read_text())
GROUPS_TOOL = "consumer.group.ConsumerGroupCommand"


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_kafka_clients(bootstrap: str, topic: str, scenario: str) -> None:
    run(*java("Scenarios"), bootstrap, topic, scenario)


def test_topics(bootstrap: str) -> None:
    topics, name = partial(tool, "TopicCommand", bootstrap), unique_name()
    topics(f"--create --topic {name} --partitions 2 --config retention.ms=60000")
    topics(f"--alter --topic {name} --partitions 3")
    described = topics(f"--describe --topic {name}")
    assert "PartitionCount: 3 ReplicationFactor: 1" in described
    assert "retention.ms=60000" in described
    assert "Partition: 2 Leader: 1 Replicas: 1 Isr: 1" in described
    topics(f"--delete --topic {name}")
    assert name not in topics("--list")


def test_configs(bootstrap: str, topic: str) -> None:
    configs = partial(tool, "ConfigCommand", bootstrap)
    configs(f"--topic {topic} --alter --add-config cleanup.policy=[compact,delete]")
    assert "cleanup.policy=compact,delete " in configs(f"--topic {topic} --describe")
    assert " num.partitions=1 " in configs("--broker 1 --describe --all")


def test_console_producer_and_consumer(bootstrap: str, topic: str) -> None:
    keyed = f"--topic {topic} --reader-property parse.key=true --request-timeout-ms 60000"
    tool("ConsoleProducer", bootstrap, keyed, "a\t1\nb\t2\n")
    both = f"--topic {topic} --from-beginning --max-messages 2 --formatter-property print.key=true"
    assert tool("consumer.ConsoleConsumer", bootstrap, both).endswith("a 1 b 2")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_verifiable_producer_and_consumer(
    bootstrap: str, client: Client, group: str, protocol: str
) -> None:
    records = f"--topic {client.create_topic(3)} --max-messages 300"
    assert '"acked":300' in tool("VerifiableProducer", bootstrap, f"{records} --repeating-keys 20")
    member = f"{records} --group-id {group} --group-protocol {protocol} --verbose"
    read = re.findall(r'"value":"(\d+)"', tool("VerifiableConsumer", bootstrap, member))
    assert sorted(map(int, read)) == list(range(300))
    assert client.committed(group) == 300


@pytest.mark.parametrize("protocol", ["eager", "kip-848"])
def test_consumer_groups_describes_members(
    bootstrap: str, client: Client, topic: str, group: str, protocol: str
) -> None:
    client.produce(topic, "abc")
    with Member(client, group, topic, {**GROUP_PROTOCOLS[protocol], "client.id": "me"}) as member:
        member.wait_for_records(3)
        wait_for("the commit", lambda: client.committed(group) == 3)
        described = tool(GROUPS_TOOL, bootstrap, f"--describe --group {group} --timeout 60000")
    assert re.search(rf"{group} {topic} 0 3 3 0 \S+ /127.0.0.1 me", described), described


def test_consumer_groups_changes_offsets(
    bootstrap: str, client: Client, topic: str, group: str
) -> None:
    def groups(arguments: str) -> str:
        return tool(GROUPS_TOOL, bootstrap, f"{arguments} --timeout 60000")

    client.produce(topic, "abc")
    client.commit(group, client.create_topic(), 0)
    groups(f"--group {group} --topic {topic} --reset-offsets --to-offset 2 --execute")
    assert client.committed(group) == 2
    assert group in groups("--list")
    groups(f"--group {group} --topic {topic} --delete-offsets")
    assert client.committed(group) == 0
    assert "was successful" in groups(f"--group {group} --delete")


def test_delete_records_and_get_offsets(
    bootstrap: str, client: Client, topic: str, tmp_path: Path
) -> None:
    client.produce(topic, "abc")
    plan = tmp_path / "offsets.json"
    plan.write_text(json.dumps({"partitions": [{"topic": topic, "partition": 0, "offset": 2}]}))
    deleted = tool("DeleteRecordsCommand", bootstrap, f"--offset-json-file {plan}")
    assert "low_watermark: 2" in deleted
    assert tool("GetOffsetShell", bootstrap, f"--topic {topic} --time earliest") == f"{topic}:0:2"
    assert tool("GetOffsetShell", bootstrap, f"--topic {topic}") == f"{topic}:0:3"


def test_log_dirs(bootstrap: str, client: Client, topic: str) -> None:
    client.produce(topic, "a")
    described = tool("LogDirsCommand", bootstrap, f"--describe --topic-list {topic}")
    (broker,) = json.loads(described[described.index("{") :])["brokers"]
    (partition,) = broker["logDirs"][0]["partitions"]
    assert partition["partition"] == f"{topic}-0"
    assert partition["size"] > 0


def test_metadata_quorum(bootstrap: str) -> None:
    assert "LeaderId: 1 " in tool("MetadataQuorumCommand", bootstrap, "describe --status")


def test_broker_api_versions(bootstrap: str) -> None:
    assert "Produce(0): 0 to " in tool("BrokerApiVersionsCommand", bootstrap)
