"""Prints the records of a topic that meet a condition, in the columns of consume.py. The brokers do the searching."""

import argparse
import sys
from collections.abc import Iterator

from cluster import ApiError, Broker, Cluster, call
from highwater.v1 import search_pb2


def search(cluster: Cluster, request: search_pb2.SearchRequest) -> Iterator[search_pb2.SearchResponse]:
    """The responses of one partition. Each says which offsets are left, and the next request asks for those."""

    def ask(leader: Broker) -> search_pb2.SearchResponse:
        return call(leader.search.Search, request)

    while True:
        response = cluster.ask_leader(request.partition.topic, request.partition.partition, ask)
        yield response
        if response.start_offset == response.end_offset:
            return
        request.start_offset = response.start_offset
        request.end_offset = response.end_offset


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("topic")
    parser.add_argument("condition", help="in SQL, such as \"_key = 'alice'\"")
    parser.add_argument("--brokers", default="127.0.0.1:7410", help="HOST:PORT, or several with commas between")
    parser.add_argument("--backward", action="store_true", help="print each partition's newest records first")
    arguments = parser.parse_args()
    cluster = Cluster(arguments.brokers.split(","))
    notes: dict[str, str] = {}  # by its text, the field that a note calls missing
    found_fields: set[str] = set()
    partitions = cluster.refresh(arguments.topic)
    # With the id, the search fails if the topic is deleted, instead of continuing in a new topic of that name.
    topic_id = cluster.topic_ids[arguments.topic]
    for partition in range(partitions):
        request = search_pb2.SearchRequest(backward=arguments.backward)
        request.partition.topic = arguments.topic
        request.partition.topic_id = topic_id
        request.partition.partition = partition
        request.filter.condition = arguments.condition
        for response in search(cluster, request):
            for record in response.records:
                sys.stdout.buffer.write(b"%d\t%d\t%b\t%b\n" % (partition, record.offset, record.key, record.value))
            notes |= {note.text: note.missing_field for note in response.notes.notes}
            found_fields.update(response.notes.found_fields)
    for text, missing_field in notes.items():
        if missing_field not in found_fields:
            print(text, file=sys.stderr)


if __name__ == "__main__":
    try:
        main()
    except ApiError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        pass
