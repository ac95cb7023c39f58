"""The admin client of confluent-kafka."""

import pytest
from confluent_kafka import TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
)

from harness.processes import wait_for
from harness.rdkafka import Client, error_name, result, unique_name, values


def test_the_cluster_is_described(bootstrap: str, client: Client) -> None:
    cluster = client.admin.describe_cluster().result()
    (node,) = cluster.nodes
    assert (node.id, f"{node.host}:{node.port}", node.rack) == (1, bootstrap, "rack-1")
    assert cluster.controller.id == 1


def test_a_topic_that_is_created_again_is_empty_with_a_new_id(client: Client, topic: str) -> None:
    def topic_id() -> str:
        return str(result(client.admin.describe_topics(TopicCollection([topic]))).topic_id)

    client.produce(topic, "a")
    old_id = topic_id()
    assert error_name(client.admin.create_topics([NewTopic(topic, 1)])) == "TOPIC_ALREADY_EXISTS"
    result(client.admin.delete_topics([topic]))
    assert error_name(client.admin.delete_topics([topic])) == "UNKNOWN_TOPIC_OR_PART"
    client.create_topic(name=topic)
    assert topic_id() != old_id
    assert client.read(topic) == []


@pytest.mark.parametrize(
    ("new_topic", "error"),
    [
        (NewTopic("no spaces", 1), "TOPIC_EXCEPTION"),
        (NewTopic("refused", 1, 2), "INVALID_REPLICATION_FACTOR"),
        (NewTopic("refused", 1, replica_assignment=[[7]]), "INVALID_REPLICA_ASSIGNMENT"),
        (NewTopic("refused", 1, config={"retention.ms": "soon"}), "INVALID_CONFIG"),
        (NewTopic("refused", 1, config={"no.such.key": "1"}), "INVALID_CONFIG"),
    ],
)
def test_an_invalid_topic_is_refused(client: Client, new_topic: NewTopic, error: str) -> None:
    assert error_name(client.admin.create_topics([new_topic])) == error


def test_validation_creates_nothing(client: Client) -> None:
    name = unique_name()
    result(client.admin.create_topics([NewTopic(name, 1)], validate_only=True))
    assert client.partitions(name) == {}


def test_partitions_are_added_but_not_removed(client: Client, topic: str) -> None:
    result(client.admin.create_partitions([NewPartitions(topic, 3)]))
    wait_for("the partitions", lambda: len(client.partitions(topic)) == 3)
    fewer = client.admin.create_partitions([NewPartitions(topic, 2)])
    assert error_name(fewer) == "INVALID_PARTITIONS"


def test_configs_are_set_appended_to_and_deleted(client: Client) -> None:
    topic = client.create_topic(config={"retention.bytes": "1000000"})
    changes = [
        ConfigEntry("retention.ms", "60000", incremental_operation=AlterConfigOpType.SET),
        ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.APPEND),
        ConfigEntry("retention.bytes", None, incremental_operation=AlterConfigOpType.DELETE),
    ]
    resource = ConfigResource("topic", topic, incremental_configs=changes)
    result(client.admin.incremental_alter_configs([resource]))

    def config(name: str) -> str:
        return str(result(client.admin.describe_configs([resource]))[name].value)

    wait_for("the change", lambda: config("retention.ms") == "60000")
    assert (config("cleanup.policy"), config("retention.bytes")) == ("delete,compact", "-1")


def test_deleted_records_are_not_read(client: Client, topic: str) -> None:
    client.produce(topic, "abc")
    assert result(client.admin.delete_records([TopicPartition(topic, 0, 2)])).low_watermark == 2
    assert values(client.read(topic)) == ["c"]
