"""The requests about groups and committed offsets that both brokers get."""

from functools import partial
from typing import Any

from harness.processes import wait_for
from harness.rdkafka import Client
from harness.transcript import Transcript
from harness.wire import Fields

JOIN: Fields = {
    "SessionTimeoutMs": 60_000,
    "RebalanceTimeoutMs": 60_000,
    "ProtocolType": "connect",
    "Protocols": [{"Name": "sessioned", "Metadata": b"opaque"}],
}


def offsets(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "offsets")
    for version in range(6):
        broker.ask("FindCoordinator", version, f"v{version}", Key=name, CoordinatorKeys=[name])
    _describe(broker, name, "unknown group")
    broker.ask("DescribeGroups", 5, "unknown group in v5", Groups=[name])
    broker.ask("DeleteGroups", 2, "unknown group", GroupsNames=[name])
    _commit(broker, name, "generation of unknown group", GenerationIdOrMemberEpoch=1)
    partitions = [
        {
            "PartitionIndex": 0,
            "CommittedOffset": 99,
            "CommittedLeaderEpoch": 0,
            "CommittedMetadata": None,
        },
        {"PartitionIndex": 1, "CommittedMetadata": "x" * 5000},
        {"PartitionIndex": 9},
    ]
    committed = [{"Name": topic, "Partitions": partitions} for topic in (name, "unknown")]
    broker.ask("OffsetCommit", 9, "from outside", GroupId=name, Topics=committed)
    wanted = [{"Name": topic, "PartitionIndexes": [0, 1, 9]} for topic in (name, "unknown")]
    for version in range(1, 10):
        of_group = {"GroupId": name, "Topics": wanted}
        broker.ask("OffsetFetch", version, f"v{version}", Groups=[of_group], **of_group)
    _describe(broker, name, "only offsets")
    broker.ask("DeleteGroups", 2, "only offsets", GroupsNames=[name])


def classic_group(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "classic")
    join = partial(broker.ask, "JoinGroup", 9, GroupId=name, **JOIN)
    sync = partial(broker.ask, "SyncGroup", 5, ProtocolType="connect", ProtocolName="sessioned")
    heartbeat = partial(broker.ask, "Heartbeat", 4)
    heartbeat("unknown group", GroupId=name, MemberId="nobody")
    sync("unknown group", GroupId=name, MemberId="nobody")
    broker.ask("LeaveGroup", 5, "unknown group", GroupId=name, Members=[{"MemberId": "nobody"}])
    join("empty group id", GroupId="")
    join("short session", SessionTimeoutMs=1)
    join("unknown member", MemberId="nobody")
    join("no protocols", Protocols=[])
    member = join("without id")["MemberId"]
    generation = join("with id", MemberId=member)["GenerationId"]
    me = {"GroupId": name, "MemberId": member, "GenerationId": generation}
    commit = partial(_commit, broker, name, MemberId=member, GenerationIdOrMemberEpoch=generation)

    heartbeat("before sync", **me)
    commit("before sync")
    _describe(broker, name, "before sync")
    sync("other protocol", **me, ProtocolName="other")
    sync("leader", **me, Assignments=[{"MemberId": member, "Assignment": b"work"}])
    sync("again", **me)
    heartbeat("stable", **me)
    heartbeat("wrong generation", **me | {"GenerationId": 9})
    commit("stable")
    commit("wrong generation", GenerationIdOrMemberEpoch=9)
    _commit(broker, name, "outsider")
    join("other type", ProtocolType="consumer")
    _describe(broker, name, "stable")
    broker.ask("ListGroups", 5, "classic", StatesFilter=["stable"], TypesFilter=["Classic"])
    broker.ask("DeleteGroups", 2, "stable", GroupsNames=[name])
    leaving = [{"MemberId": member}, {"MemberId": "nobody"}]
    broker.ask("LeaveGroup", 5, "two members", GroupId=name, Members=leaving)
    _describe(broker, name, "empty")


def static_member(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "static")
    instance = {"GroupId": name, "GroupInstanceId": "worker"}
    first = broker.ask("JoinGroup", 9, "static", **instance, **JOIN)
    me = {**instance, "MemberId": first["MemberId"], "GenerationId": first["GenerationId"]}
    broker.ask("SyncGroup", 3, "static", **me)
    for version in (5, 9):
        broker.ask("JoinGroup", version, f"restart in v{version}", **instance, **JOIN)
    broker.ask("Heartbeat", 4, "replaced", **me)
    removed = [{"GroupInstanceId": "worker"}, {"GroupInstanceId": "nobody"}]
    broker.ask("LeaveGroup", 5, "by instance", GroupId=name, Members=removed)


def consumer_group(broker: Transcript, client: Client) -> None:
    name = prepare(broker, client, "consumer")
    me = {"GroupId": name, "MemberId": "me"}
    heartbeat = partial(broker.ask, "ConsumerGroupHeartbeat", 1, **me)
    join = partial(
        heartbeat, RebalanceTimeoutMs=60_000, SubscribedTopicNames=[name], TopicPartitions=[]
    )
    heartbeat("unknown group", MemberEpoch=1)
    join("no member id", MemberId="")
    join("no timeout", RebalanceTimeoutMs=-1)
    join("no subscription", SubscribedTopicNames=None)
    join("unknown assignor", ServerAssignor="other")
    join("invalid pattern", SubscribedTopicRegex="(")
    joined = join("join", InstanceId="worker", RackId="rack-1")
    epoch, owned = joined["MemberEpoch"], joined["Assignment"]["TopicPartitions"]
    heartbeat("acknowledge", MemberEpoch=epoch, TopicPartitions=owned)
    heartbeat("unchanged", MemberEpoch=epoch)
    heartbeat("unknown member", MemberId="nobody", MemberEpoch=epoch)
    join("instance in use", MemberId="twin", InstanceId="worker")
    _commit(broker, name, "member", MemberId="me", GenerationIdOrMemberEpoch=epoch)
    _commit(broker, name, "future epoch", MemberId="me", GenerationIdOrMemberEpoch=99)
    _commit(broker, name, "no member")
    broker.ask("OffsetFetch", 9, "future epoch", Groups=[{**me, "MemberEpoch": 99, "Topics": None}])
    _describe(broker, name, "consumer")
    broker.ask("ListGroups", 5, "consumer", TypesFilter=["consumer"])
    heartbeat("pause", MemberEpoch=-2, InstanceId="worker")
    join("take over", MemberId="twin", InstanceId="worker")
    heartbeat("leave", MemberId="twin", MemberEpoch=-1)
    _describe(broker, name, "empty consumer")
    join("again")
    heartbeat("future epoch", MemberEpoch=99)


def prepare(broker: Transcript, client: Client, name: str, partitions: int = 2) -> str:
    """Creates a topic, and waits for the coordinator of the group of the same name."""
    ask = broker.connection.ask
    wait_for("a coordinator", lambda: ask("FindCoordinator", 3, Key=name)["ErrorCode"] == 0)
    wait_for(
        "its state", lambda: ask("OffsetFetch", 7, GroupId=name, Topics=None)["ErrorCode"] == 0
    )
    return client.create_topic(partitions, name=name)


def _commit(broker: Transcript, name: str, case: str, **member: Any) -> None:
    topics = [{"Name": name, "Partitions": [{"CommittedOffset": 0, "CommittedMetadata": case}]}]
    broker.ask("OffsetCommit", 9, case, GroupId=name, Topics=topics, **member)


def _describe(broker: Transcript, name: str, case: str) -> None:
    """Asks everything about a group, and tries to delete an offset that it does not have."""
    broker.ask("DescribeGroups", 6, case, Groups=[name])
    broker.ask("ConsumerGroupDescribe", 1, case, GroupIds=[name])
    broker.ask("OffsetFetch", 8, case, Groups=[{"GroupId": name, "Topics": None}])
    uncommitted = [{"Name": name, "Partitions": [{"PartitionIndex": 1}]}]
    broker.ask("OffsetDelete", 0, case, GroupId=name, Topics=uncommitted)
