"""Consumer groups with confluent-kafka."""

from contextlib import ExitStack, closing

import pytest

from harness.processes import wait_for
from harness.rdkafka import GROUP_PROTOCOLS, Client, Member, error_name, result, values
from harness.wire import Connection

MEMBER_ID_REQUIRED = 79


@pytest.mark.parametrize("protocol", GROUP_PROTOCOLS)
def test_members_share_partitions_and_hand_them_over(
    client: Client, group: str, protocol: str
) -> None:
    topic, settings = client.create_topic(4), GROUP_PROTOCOLS[protocol]
    texts = [f"{number:03}" for number in range(200)]
    with Member(client, group, topic, settings) as first:
        first.wait_for_partitions(4)
        with Member(client, group, topic, settings) as second:
            second.wait_for_partitions(2)
            first.wait_for_partitions(2)
            assert first.assigned | second.assigned == {0, 1, 2, 3}
            assert first.revoked == ({0, 1, 2, 3} if protocol == "eager" else second.assigned)
            client.produce(topic, texts[:100])
            wait_for("the commits", lambda: client.committed(group) == 100)
        first.wait_for_partitions(4)
        client.produce(topic, texts[100:])
        wait_for("the commits", lambda: client.committed(group) == 200)
    assert sorted(values(first.records + second.records)) == texts
    assert first.errors + second.errors == []


@pytest.mark.parametrize("classic", ["eager", "cooperative"])
def test_a_group_changes_its_protocol_one_member_at_a_time(
    client: Client, group: str, classic: str
) -> None:
    topic = client.create_topic(4)
    members: list[Member] = []
    texts: list[str] = []

    def is_committed() -> bool:
        return client.committed(group) == len(texts)

    with ExitStack() as running:
        stops: list[ExitStack] = []
        for protocol in [classic, classic, "kip-848", "kip-848", classic, classic]:
            stops.append(running.enter_context(ExitStack()))
            member = Member(client, group, topic, GROUP_PROTOCOLS[protocol])
            members.append(stops[-1].enter_context(member))
            if len(members) > 2:
                stops[-3].close()
            for member in members[-2:]:
                member.wait_for_partitions(4 // len(members[-2:]))
            more = [f"{number:03}" for number in range(len(texts), len(texts) + 20)]
            client.produce(topic, more)
            texts += more
            wait_for("the commits", is_committed)
        assert client.describe_group(group).type.name == "CLASSIC"
    assert sorted(text for member in members for text in values(member.records)) == texts
    assert [error for member in members for error in member.errors] == []


def test_a_static_member_that_returns_with_another_topic_gets_it(
    client: Client, group: str
) -> None:
    old, new = client.create_topic(2), client.create_topic(3)

    def start(instance: str, topic: str) -> Member:
        settings = {**GROUP_PROTOCOLS["eager"], "group.instance.id": instance}
        return Member(client, group, topic, settings)

    with start("staying", old) as staying:
        staying.wait_for_partitions(2)
        with start("restarting", old) as before:
            before.wait_for_partitions(1)
        with start("restarting", new) as after:
            after.wait_for_partitions(3)
            staying.wait_for_partitions(2)


@pytest.mark.parametrize("protocol", ["eager", "kip-848"])
def test_a_static_member_restarts_without_a_rebalance(
    client: Client, group: str, protocol: str
) -> None:
    topic = client.create_topic(2)

    def start(instance: str) -> Member:
        settings = {**GROUP_PROTOCOLS[protocol], "group.instance.id": instance}
        return Member(client, group, topic, settings)

    with start("staying") as staying:
        staying.wait_for_partitions(2)
        with start("restarting") as before:
            before.wait_for_partitions(1)
            staying.wait_for_partitions(1)
            owned, staying.revoked = before.assigned, set()
        with start("restarting") as after:
            after.wait_for_partitions(1)
            assert (after.assigned, staying.revoked) == (owned, set())


def test_a_second_static_member_fences_the_first(client: Client, topic: str, group: str) -> None:
    settings = {**GROUP_PROTOCOLS["eager"], "group.instance.id": "twin"}
    with Member(client, group, topic, settings) as first:
        first.wait_for_partitions(1)
        with Member(client, group, topic, settings) as second:
            second.wait_for_partitions(1)
            assert "fenced" in str(wait_for("an error", lambda: first.errors))


def test_an_abandoned_join_does_not_block_the_group(
    bootstrap: str, client: Client, topic: str, group: str
) -> None:
    settings = GROUP_PROTOCOLS["eager"]
    with Member(client, group, topic, settings) as first, closing(Connection(bootstrap)) as silent:
        first.wait_for_partitions(1)
        response = silent.ask(
            "JoinGroup",
            5,
            GroupId=group,
            SessionTimeoutMs=6000,
            RebalanceTimeoutMs=600_000,
            ProtocolType="consumer",
            Protocols=[{"Name": "range"}],
        )
        assert response["ErrorCode"] == MEMBER_ID_REQUIRED
        with Member(client, group, topic, settings) as second:
            wait_for("the rebalance", lambda: first.revoked and first.assigned | second.assigned)


def test_a_pattern_takes_in_a_new_topic(client: Client, topic: str, group: str) -> None:
    client.produce(topic, ["old"])
    with Member(client, group, f"^{topic}.*", GROUP_PROTOCOLS["kip-848"]) as member:
        member.wait_for_records(1)
        client.produce(client.create_topic(name=f"{topic}-new"), ["new"])
        member.wait_for_records(2)
    assert values(member.records) == ["old", "new"]


def test_an_empty_group_changes_protocol_and_keeps_offsets(
    client: Client, topic: str, group: str
) -> None:
    for protocol in ("eager", "kip-848", "cooperative"):
        client.produce(topic, [protocol])
        with Member(client, group, topic, GROUP_PROTOCOLS[protocol]) as member:
            member.wait_for_records(1)
        assert values(member.records) == [protocol]
        wait_for("an empty group", lambda: not client.describe_group(group).members)


@pytest.mark.parametrize(("protocol", "kind"), [("eager", "CLASSIC"), ("kip-848", "CONSUMER")])
def test_a_group_is_listed_described_and_deleted(
    client: Client, topic: str, group: str, protocol: str, kind: str
) -> None:
    def listed() -> dict[str, str]:
        listing = client.admin.list_consumer_groups().result()
        return {each.group_id: each.type.name for each in listing.valid}

    client.produce(topic, "a")
    with Member(client, group, topic, {**GROUP_PROTOCOLS[protocol], "client.id": "me"}) as member:
        member.wait_for_records(1)
        wait_for("a stable group", lambda: client.describe_group(group).state.name == "STABLE")
        (described,) = client.describe_group(group).members
        assert (described.client_id, described.host) == ("me", "/127.0.0.1")
        assert [each.topic for each in described.assignment.topic_partitions] == [topic]
        assert listed()[group] == kind
        assert error_name(client.admin.delete_consumer_groups([group])) == "NON_EMPTY_GROUP"
    wait_for("an empty group", lambda: not client.describe_group(group).members)
    result(client.admin.delete_consumer_groups([group]))
    assert group not in listed()
    assert client.committed(group) == 0
