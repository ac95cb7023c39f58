"""The requests about the cluster, topics, configs and records that both brokers get."""

import time
from functools import partial
from typing import Any

from kafka.record.default_records import DefaultRecordBatchBuilder

from harness.processes import wait_for
from harness.rdkafka import Client
from harness.transcript import Transcript
from harness.wire import Fields

NOW_MS = int(time.time() * 1000)
TIMEOUT: Fields = {"TimeoutMs": 30_000}
UNKNOWN_ID = b"sixteen bytes id"
TOPIC, BROKER = 2, 4
SET, DELETE, APPEND, SUBTRACT = range(4)


def metadata(broker: Transcript, client: Client) -> None:
    topic = client.create_topic(2, name="metadata")
    names = [{"Name": name} for name in (topic, "unknown", "no spaces")]
    for version in range(14):
        response = broker.ask("Metadata", version, f"v{version}", Topics=names)
    ask = partial(broker.ask, "Metadata", 12)
    topic_id = max(each["TopicId"] for each in response["Topics"])
    ask("by id", Topics=[{"TopicId": each, "Name": None} for each in (topic_id, UNKNOWN_ID)])
    ask("no topics", Topics=[])
    ask("repeated name", Topics=names[:1] * 2)
    ask("operations", Topics=names[:1], IncludeTopicAuthorizedOperations=True)
    broker.ask("DescribeCluster", 2, "brokers", IncludeClusterAuthorizedOperations=True)
    broker.ask("DescribeCluster", 2, "controllers", EndpointType=2)
    ask = partial(broker.ask, "DescribeTopicPartitions", 0)
    ask("all", Topics=names)
    page = ask("first page", Topics=names[:1], ResponsePartitionLimit=1)
    ask("second page", Topics=names[:1], Cursor=page["NextCursor"])
    anything = dict.fromkeys(("ResourceTypeFilter", "PatternTypeFilter", "Operation"), 1)
    broker.ask("DescribeAcls", 3, "all", PermissionType=1, **anything)
    broker.ask("DescribeClientQuotas", 1, "all")
    broker.ask("DescribeLogDirs", 4, "one", Topics=[{"Topic": topic, "Partitions": [0, 9]}])


def topics(broker: Transcript, client: Client) -> None:
    def create(case: str, count: int = 1, **fields: Any) -> None:
        new = {"Name": "refused", "NumPartitions": -1, "ReplicationFactor": -1, **fields}
        broker.ask("CreateTopics", 7, case, Topics=[new] * count, timeoutMs=30_000)

    topic = client.create_topic(2, name="to.change")
    create("defaults", Name="defaults")
    create("existing", Name=topic)
    create("colliding name", Name="to_change")
    create("repeated name", count=2)
    for case, name in {"empty": "", "dot": ".", "long": "x" * 250}.items():
        create(f"{case} name", Name=name)
    create("no partitions", NumPartitions=0)
    create("no replicas", ReplicationFactor=0)
    create("too many replicas", ReplicationFactor=2)
    create("count and assignment", NumPartitions=1, Assignments=[{"BrokerIds": [1]}])
    create("repeated broker", Assignments=[{"BrokerIds": [1, 1]}])
    create("gap in assignment", Assignments=[{"PartitionIndex": 1, "BrokerIds": [1]}])
    create("null config", Configs=[{"Name": "retention.ms", "Value": None}])

    for name, count in [(topic, 1), (topic, 2), (topic, 3), ("unknown", 3)]:
        wanted = [{"Name": name, "Count": count, "Assignments": None}]
        broker.ask("CreatePartitions", 3, f"{name} to {count}", Topics=wanted, **TIMEOUT)
    elected = [{"Topic": topic, "Partitions": [0, 9]}]
    broker.ask("ElectLeaders", 2, "preferred", TopicPartitions=elected, **TIMEOUT)
    for case, replicas in {"same": [1], "unknown": [7], "empty": [], "cancel": None}.items():
        moves = [{"Name": topic, "Partitions": [{"Replicas": replicas}]}]
        broker.ask("AlterPartitionReassignments", 0, case, Topics=moves)
    broker.ask("ListPartitionReassignments", 0, "all")

    delete = partial(broker.ask, "DeleteTopics", 6, **TIMEOUT)
    delete("unknown id", Topics=[{"TopicId": UNKNOWN_ID}])
    delete("name and id", Topics=[{"Name": topic, "TopicId": UNKNOWN_ID}])
    delete("by name", Topics=[{"Name": topic}, {"Name": "unknown"}])


def configs(broker: Transcript, client: Client) -> None:
    def describe(case: str, kind: int, name: str, *keys: str, **options: bool) -> None:
        resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": keys or None}
        broker.ask("DescribeConfigs", 4, case, Resources=[resource], **options)

    def alter(case: str, name: str, *changes: tuple[str, int, str | None]) -> None:
        listed = [{"Name": k, "ConfigOperation": op, "Value": v} for k, op, v in changes]
        resource = {"ResourceType": TOPIC, "ResourceName": name, "Configs": listed}
        broker.ask("IncrementalAlterConfigs", 1, case, Resources=[resource])

    topic = client.create_topic(config={"cleanup.policy": "compact"}, name="configs")
    describe("topic", TOPIC, topic)
    describe("synonyms", TOPIC, topic, "cleanup.policy", "retention.bytes", IncludeSynonyms=True)
    describe("unknown key", TOPIC, topic, "no.such.key")
    describe("unknown topic", TOPIC, "unknown")
    describe("invalid topic", TOPIC, "no spaces")
    read_by_tools = ("num.partitions", "default.replication.factor", "auto.create.topics.enable")
    describe("broker", BROKER, "1", *read_by_tools, "delete.topic.enable", "log.cleanup.policy")
    describe("other broker", BROKER, "7", "num.partitions")
    describe("invalid broker", BROKER, "one")

    alter("unknown topic", "unknown", ("retention.ms", SET, "1"))
    alter("unknown key", topic, ("no.such.key", SET, "1"))
    alter("wrong type", topic, ("retention.ms", SET, "soon"))
    alter("out of range", topic, ("min.cleanable.dirty.ratio", SET, "2"))
    alter("null", topic, ("retention.ms", SET, None))
    alter("repeated key", topic, ("retention.ms", SET, "1"), ("retention.ms", DELETE, None))
    alter("append to a number", topic, ("retention.ms", APPEND, "1"))
    alter("append", topic, ("cleanup.policy", APPEND, "delete"))
    alter("subtract", topic, ("cleanup.policy", SUBTRACT, "compact"))
    # Kafka applies changes after it has answered, in order: a later topic shows that it is done.
    client.create_topic()
    describe("altered", TOPIC, topic, "cleanup.policy")
    only = [{"Name": "retention.ms", "Value": "60000"}]
    resource = {"ResourceType": TOPIC, "ResourceName": topic, "Configs": only}
    broker.ask("AlterConfigs", 2, "replace", Resources=[resource])
    client.create_topic()
    describe("replaced", TOPIC, topic, "cleanup.policy", "retention.ms")


def producing(broker: Transcript, client: Client) -> None:
    topic = client.create_topic(config={"max.message.bytes": "2000"}, name="producing")
    for version in range(3, 13):
        _produce(broker, topic, f"v{version}", _batch(), version=version)
    _produce(broker, "unknown", "unknown topic", _batch())
    compacted = client.create_topic(config={"cleanup.policy": "compact"}, name="compacted")
    _produce(broker, compacted, "compacted without key", _batch())
    produce = partial(_produce, broker, topic)
    produce("unknown partition", _batch(), partition=9)
    produce("invalid acks", _batch(), acks=2)
    produce("too large", _batch(value=bytes(3000)))
    produce("wrong checksum", _batch()[:-2] + b"!\0")
    produce("cut short", _batch()[:-1])
    produce("two batches", _batch() * 2)
    produce("no batch", b"")

    init = {"TransactionalId": None}
    wait_for("ids", lambda: broker.connection.ask("InitProducerId", 4, **init)["ErrorCode"] == 0)
    producer = broker.ask("InitProducerId", 4, "new", **init)["ProducerId"]
    for case, epoch, sequence in [
        ("first sequence is not 0", 0, 7),
        ("next sequence", 0, 9),
        ("duplicate", 0, 7),
        ("gap", 0, 20),
        ("new epoch without sequence 0", 1, 11),
        ("new epoch", 1, 0),
        ("old epoch", 0, 11),
    ]:
        produce(case, _batch(producer=(producer, epoch, sequence)))


def fetching(broker: Transcript, client: Client) -> None:
    topic = client.create_topic(name="fetching")

    def fetch(case: str, version: int = 12, isolation: int = 0, **fields: int) -> None:
        partition = {"PartitionMaxBytes": 10_000, **fields}
        wanted = [{"Topic": topic, "TopicId": UNKNOWN_ID, "Partitions": [partition]}]
        broker.ask("Fetch", version, case, Topics=wanted, IsolationLevel=isolation)

    def list_offsets(case: str, **partition: int) -> None:
        wanted = [{"Name": topic, "Partitions": [partition]}]
        broker.ask("ListOffsets", 9, case, ReplicaId=-1, Topics=wanted)

    times = {"latest": -1, "earliest": -2, "greatest": -3, "local": -4, "tiered": -5}
    times |= {"present": NOW_MS + 1, "future": NOW_MS + 2}
    for state in ("empty", "filled"):
        for case, timestamp in times.items():
            list_offsets(f"{case} of {state}", Timestamp=timestamp)
        _produce(broker, topic, f"to {state}", _batch())
    list_offsets("unknown partition", PartitionIndex=9)
    list_offsets("future epoch", CurrentLeaderEpoch=99)
    for version in range(4, 13):
        fetch(f"v{version}", version)
    fetch("unknown id", 16)
    fetch("read committed", isolation=1)
    fetch("small limit", PartitionMaxBytes=1)
    fetch("unknown partition", Partition=9)
    fetch("future epoch", CurrentLeaderEpoch=99)
    for offset in (-1, 3, 4, 5):
        fetch(f"at {offset}", FetchOffset=offset)
    broker.ask("Fetch", 12, "unknown session", SessionId=5, SessionEpoch=1)

    described = broker.connection.ask("Metadata", 12, Topics=[{"Name": topic}])
    current = described["Topics"][0]["Partitions"][0]["LeaderEpoch"]
    for case, epoch in {"current": current, "future": 99, "undefined": -1}.items():
        epochs = [{"Topic": topic, "Partitions": [{"LeaderEpoch": epoch}]}]
        broker.ask("OffsetForLeaderEpoch", 4, case, Topics=epochs)
    for offset in (9, 2, 1, -2, -1):
        limits = [{"Name": topic, "Partitions": [{"Offset": offset}]}]
        broker.ask("DeleteRecords", 2, f"before {offset}", Topics=limits, **TIMEOUT)
    fetch("deleted")


def _produce(
    broker: Transcript,
    topic: str,
    case: str,
    records: bytes,
    *,
    version: int = 12,
    partition: int = 0,
    acks: int = -1,
) -> None:
    data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]
    broker.ask("Produce", version, case, Acks=acks, TopicData=data, **TIMEOUT)


def _batch(value: bytes = b"v", producer: tuple[int, int, int] = (-1, -1, -1)) -> bytes:
    """Two records without keys. `producer` is the id, the epoch and the first sequence."""
    builder = DefaultRecordBatchBuilder(2, 0, False, *producer, 1 << 20)
    for offset in range(2):
        builder.append(offset, NOW_MS + offset, None, value, [])
    return bytes(builder.build())
