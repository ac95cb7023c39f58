"""Reads through librdkafka as java/kafka/Follow.java does, with the same arguments."""

import sys
from itertools import product
from threading import Thread

from confluent_kafka import Consumer, TopicPartition


def follow(arguments: list[str], mode: str, isolation: str) -> None:
    bootstrap, topic, prefix, offset = arguments
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": f"{prefix}-{isolation}",
            "enable.auto.commit": mode == "group",
            "isolation.level": f"read_{isolation}",
            "auto.offset.reset": "error",
            "reconnect.backoff.max.ms": 500,
        }
    )
    if mode == "group":
        consumer.subscribe([topic])
    else:
        consumer.assign([TopicPartition(topic, 0, int(offset))])
    while True:
        if (message := consumer.poll(1)) is not None:
            text = message.error() or (message.value() or b"").decode()
            # One write for each line, so that the threads do not mix theirs.
            sys.stdout.write(f"{mode}-{isolation} {text}\n")
            sys.stdout.flush()


if __name__ == "__main__":
    for mode, isolation in product(("group", "offset"), ("committed", "uncommitted")):
        Thread(target=follow, args=(sys.argv[1:], mode, isolation)).start()
