"""Copies `input` to `output` exactly once, with librdkafka: version 1 of the transaction protocol.

Arguments: bootstrap servers and a transactional id.
"""

import sys
import time
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PRODUCER = {
    "transaction.timeout.ms": 10_000,
    # librdkafka 2.16 keeps a broker that it has dropped as the group's coordinator, and waits for
    # it until the call times out. Bootstrapping again after a cut would drop all brokers.
    "metadata.recovery.strategy": "none",
}
CALL_TIMEOUT_S = 20
CONSUMER = {
    "group.id": "copy",
    "session.timeout.ms": 6_000,
    "heartbeat.interval.ms": 300,
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
}


def copy(bootstrap: str, transactional_id: str) -> None:
    common = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500}
    producer = Producer({**common, **PRODUCER, "transactional.id": transactional_id})
    producer.init_transactions()
    with closing(Consumer({**common, **CONSUMER})) as consumer:
        # librdkafka rejoins in the background. With a callback, it waits for the next `poll`.
        consumer.subscribe(["input"], on_revoke=lambda *_: None)
        while True:
            # One record at a time: `consume` can rebalance in the middle of what it returns.
            record = consumer.poll(1)
            if record is None or record.error():
                continue
            offsets = [TopicPartition("input", record.partition() or 0, (record.offset() or 0) + 1)]
            member = consumer.consumer_group_metadata()
            producer.begin_transaction()
            producer.produce("output", record.value(), record.key())
            # Keeps the transaction open, so that most faults hit one.
            time.sleep(0.02)
            producer.send_offsets_to_transaction(offsets, member, CALL_TIMEOUT_S)
            producer.commit_transaction(CALL_TIMEOUT_S)
            print("copied", flush=True)


if __name__ == "__main__":
    while True:
        try:
            copy(*sys.argv[1:])
        except KafkaException as error:
            print(f"starting over: {error}", flush=True)
