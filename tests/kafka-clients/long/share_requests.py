"""The requests about share groups that both brokers get."""

from functools import partial
from itertools import count
from typing import Any

from group_requests import prepare

from harness.processes import wait_for
from harness.rdkafka import Client
from harness.transcript import Transcript
from harness.wire import Fields

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
MEMBER = "bWVtYmVyLW9mLWEtZ3JvdQ"


def share_group(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "share", partitions=1)
    heartbeat = partial(broker.ask, "ShareGroupHeartbeat", 1, GroupId=name, MemberId=MEMBER)
    broker.ask("ShareGroupDescribe", 1, "unknown group", GroupIds=[name])
    heartbeat("no topics", SubscribedTopicNames=[])
    heartbeat("no member id", MemberId="", SubscribedTopicNames=[name])
    epoch = _join(broker, name)["MemberEpoch"]
    heartbeat("unchanged", MemberEpoch=epoch)
    heartbeat("unknown member", MemberId="nobody", MemberEpoch=epoch)
    heartbeat("future epoch", MemberEpoch=99)
    broker.ask("ShareGroupDescribe", 1, "share", GroupIds=[name])
    broker.ask("DescribeGroups", 5, "share in v5", Groups=[name])
    broker.ask("DescribeGroups", 6, "share", Groups=[name])
    broker.ask("ConsumerGroupDescribe", 1, "share", GroupIds=[name])
    broker.ask("ListGroups", 5, "share", TypesFilter=["share"])
    broker.ask("DeleteGroups", 2, "share with a member", GroupsNames=[name])
    broker.ask("AlterShareGroupOffsets", 0, "with a member", GroupId=name, Topics=_starts(name, 0))
    heartbeat("leave", MemberEpoch=-1)
    broker.ask("DeleteGroups", 2, "empty share", GroupsNames=[name])


def share_session(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "session", partitions=1)
    client.configure_group(name, {"share.auto.offset.reset": "earliest"})
    topic_id = _join(broker, name)["Assignment"]["TopicPartitions"][0]["TopicId"]
    records = ({"value": text, "partition": 0} for text in "abcdef")
    client.send(name, records, {"linger.ms": 60_000, "batch.num.messages": 6})

    def topics(*batches: tuple[int, int, list[int]]) -> list[Fields]:
        names = ("FirstOffset", "LastOffset", "AcknowledgeTypes")
        acknowledged = [dict(zip(names, batch, strict=True)) for batch in batches]
        return [{"TopicId": topic_id, "Partitions": [{"AcknowledgementBatches": acknowledged}]}]

    me: Fields = {"GroupId": name, "MemberId": MEMBER}
    fetch = partial(broker.ask, "ShareFetch", 2, **me)
    acknowledge = partial(broker.ask, "ShareAcknowledge", 2, **me)
    fetch("no session", ShareSessionEpoch=1)
    acknowledge("no session", ShareSessionEpoch=1)
    fetch("opening with acknowledgements", Topics=topics((0, 0, [ACCEPT])))
    # The batch is not compared: it has the time and the id of its producer.
    limits = {"MaxWaitMs": 20_000, "MinBytes": 1, "MaxRecords": 6, "BatchSize": 6}
    taken = broker.connection.ask("ShareFetch", 2, Topics=topics(), **limits, **me)
    acquired = taken["Responses"][0]["Partitions"][0]["AcquiredRecords"]
    assert acquired == [{"FirstOffset": 0, "LastOffset": 5, "DeliveryCount": 1}]
    fetch("wrong epoch", ShareSessionEpoch=7)
    acknowledge("epoch 0")
    epochs = count(1)

    def settle(case: str, *batches: tuple[int, int, list[int]], **fields: Any) -> None:
        acknowledge(case, ShareSessionEpoch=next(epochs), Topics=topics(*batches), **fields)

    settle("too few types", (0, 2, [ACCEPT, ACCEPT]))
    settle("unknown type", (0, 0, [5]))
    settle("backwards", (1, 0, [ACCEPT]))
    settle("out of order", (3, 3, [ACCEPT]), (1, 1, [ACCEPT]))
    settle("renewal without the flag", (0, 0, [RENEW]))
    settle("renewal", (0, 5, [RENEW]), IsRenewAck=True)
    settle("never delivered", (6, 6, [ACCEPT]))
    settle("each type", (0, 4, [ACCEPT, RELEASE, REJECT, GAP, ACCEPT]))
    settle("below the start", (0, 0, [ACCEPT]))
    settle("done", (2, 2, [ACCEPT]))
    settle("released", (1, 1, [ACCEPT]))
    acknowledge("closing", ShareSessionEpoch=-1, Topics=topics((5, 5, [ACCEPT])))
    acknowledge("closed", ShareSessionEpoch=next(epochs))
    fetch("renewal with limits", IsRenewAck=True, **limits)


def share_offsets(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "progress")
    client.send(name, ({"value": text, "partition": 0} for text in "abc"))

    def describe(case: str, topics: list[Fields] | None) -> None:
        groups = [{"GroupId": name, "Topics": topics}]
        broker.ask("DescribeShareGroupOffsets", 1, case, Groups=groups)

    def delete(case: str, topic: str) -> None:
        broker.ask("DeleteShareGroupOffsets", 0, case, GroupId=name, Topics=[{"TopicName": topic}])

    alter = partial(broker.ask, "AlterShareGroupOffsets", 0, GroupId=name)
    describe("unknown group", None)
    describe("partition of an unknown group", [{"TopicName": name, "Partitions": [0]}])
    delete("unknown group", name)
    alter("founding", Topics=_starts(name, 1))
    alter("unknown topic", Topics=_starts("unknown", 1))
    describe("all", None)
    describe("without a start", [{"TopicName": name, "Partitions": [1]}])
    describe("unknown topic", [{"TopicName": "unknown", "Partitions": [0]}])
    delete("unknown topic", "unknown")
    delete("topic", name)
    delete("again", name)
    describe("deleted", None)


def _join(broker: Transcript, name: str) -> Fields:
    """Joins the group of a topic's name. Kafka assigns its partition some heartbeats later."""
    request = {"GroupId": name, "MemberId": MEMBER, "SubscribedTopicNames": [name]}

    def assigned() -> Fields | None:
        response = broker.connection.ask("ShareGroupHeartbeat", 1, **request)
        return response if response["Assignment"]["TopicPartitions"] else None

    return wait_for("an assignment", assigned)


def _starts(topic: str, offset: int) -> list[Fields]:
    return [{"TopicName": topic, "Partitions": [{"StartOffset": offset}]}]
