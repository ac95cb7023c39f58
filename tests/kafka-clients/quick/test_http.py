"""What the HTTP API shows of the work of Kafka's clients."""

import json
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from harness.brokers import Highwater
from harness.processes import TIMEOUT_S, free_address, wait_for


def test_a_reader_waits_at_an_offset_behind_an_open_transaction(tmp_path: Path) -> None:
    web = free_address()

    def page(query: str) -> Any:
        with closing(HTTPConnection(web, timeout=TIMEOUT_S)) as http:
            http.request("GET", f"/api/v1/topics/t/records?{query}")
            return json.load(http.getresponse())

    with Highwater(tmp_path, settings={"server.web.address": web}) as broker:
        broker.cli("topic create t")
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "open"})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        for value in "abc":
            producer.produce("t", value)
        assert producer.flush(TIMEOUT_S) == 0
        later = f"cursor={page('from=2')['cursor']}"
        producer.commit_transaction(TIMEOUT_S)
        wait_for("the commit", lambda: bool(page(later)["records"]))
        assert [it["value"] for it in page(later)["records"]] == ["c"]
