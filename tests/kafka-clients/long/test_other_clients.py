"""Clients with a protocol implementation of their own: kafka-python, aiokafka and KafkaJS."""

import asyncio
from contextlib import closing

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from kafka import KafkaConsumer, KafkaProducer

from harness.processes import INSTALLED, SOURCES, TIMEOUT_S, require, run
from harness.rdkafka import Client

VALUES = [b"%d" % number * 100 for number in range(50)]


def test_kafka_python(bootstrap: str, client: Client, topic: str, group: str) -> None:
    with closing(KafkaProducer(bootstrap_servers=bootstrap, compression_type="gzip")) as producer:
        sent = [producer.send(topic, value) for value in VALUES]
        assert [each.get(TIMEOUT_S).offset for each in sent] == list(range(len(VALUES)))
    settings = {"bootstrap_servers": bootstrap, "group_id": group, "auto_offset_reset": "earliest"}
    with closing(KafkaConsumer(topic, **settings)) as consumer:
        assert [next(consumer).value for _ in VALUES] == VALUES
        consumer.commit()
    assert client.committed(group) == len(VALUES)


def test_aiokafka(bootstrap: str, client: Client, topic: str, group: str) -> None:
    settings = {"bootstrap_servers": bootstrap, "group_id": group, "auto_offset_reset": "earliest"}

    async def round_trip() -> None:
        async with AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True) as writer:
            for value in VALUES:
                await writer.send_and_wait(topic, value)
        async with AIOKafkaConsumer(topic, **settings) as consumer:
            assert [(await consumer.getone()).value for _ in VALUES] == VALUES
            await consumer.commit()

    asyncio.run(asyncio.wait_for(round_trip(), TIMEOUT_S))
    assert client.committed(group) == len(VALUES)


def test_kafkajs(bootstrap: str, client: Client, group: str) -> None:
    require("npm")
    node = ["env", f"NODE_PATH={INSTALLED}/node/node_modules", "node"]
    assert run(*node, SOURCES / "node/round_trip.cjs", bootstrap, group, *"abc") == "a\nb\nc\n"
    assert client.committed(group) == 3
