"""A program for kafka-python 2.0, which cannot share a process with the tests' later version.

Arguments: bootstrap, topic, offset. It reads in small fetches until its position has reached the
offset. Then it appends a record and reads that too. It prints each offset that it gets.
"""

import sys
import uuid

import kafka


def main(bootstrap: str, topic: str, end: int) -> None:
    assert kafka.__version__.startswith("2.0."), kafka.__version__
    consumer = kafka.KafkaConsumer(
        topic,
        bootstrap_servers=bootstrap,
        group_id=uuid.uuid4().hex,
        auto_offset_reset="earliest",
        max_partition_fetch_bytes=1000,
    )
    partition = kafka.TopicPartition(topic, 0)

    def is_at_end() -> bool:
        has_fetched = consumer.assignment() and consumer.highwater(partition) is not None
        return bool(has_fetched and consumer.position(partition) >= end)

    while not is_at_end():
        for record in consumer.poll(100).get(partition, []):
            print(record.offset)
    producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, acks="all", retries=100)
    producer.send(topic, key=b"last", value=b"last").get()
    for record in consumer:
        print(record.offset)
        if record.value == b"last":
            break
    consumer.close()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
