"""The alert rules and the queries of the dashboard, in a real Prometheus."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

from confluent_kafka import KafkaError, Producer

from harness.brokers import Highwater, binary
from harness.pages import DOCS
from harness.processes import SOURCES, TIMEOUT_S, Process, free_address, require, run, wait_for
from harness.rdkafka import Client, Member
from harness.secured import Secured

DEPLOY = SOURCES.parents[1] / "deploy"
RULES = DEPLOY / "prometheus/alerts.yml"
CASES = DEPLOY / "prometheus/alerts_test.yml"
DASHBOARD = json.loads((DEPLOY / "grafana/highwater.json").read_text())
PANELS = DASHBOARD["panels"]
QUERIES = [
    (panel["title"], target["expr"]) for panel in PANELS for target in panel.get("targets", [])
]

# The values of the variable `cluster`. The three brokers have no such label.
UNLABELLED, SECURED = "", "secured"
BUSY_DISK = {
    "compaction.check_ms": 100,
    "compaction.active_segment_ms": 100,
    "storage.checkpoint_interval_bytes": 64 << 10,
}
HEALTHY = {
    "Brokers up": 3,
    "Brokers down": 0,
    "Without a leader": 0,
    "Under-replicated": 0,
    "Below min.insync": 0,
    "Controller": 1,
    "Findings": 0,
}


class Prometheus:
    def __init__(self, address: str) -> None:
        self._address = address

    def ask(self, path: str, **parameters: str) -> Any:
        url = f"http://{self._address}/api/v1/{path}?{urlencode(parameters)}"
        try:
            with urlopen(url, timeout=TIMEOUT_S) as answer:
                return json.load(answer)["data"]
        except HTTPError as error:
            raise AssertionError(f"{parameters} is refused: {error.read()!r}") from error

    def values(self, query: str, cluster: str = UNLABELLED) -> list[float]:
        """The numbers that a query gives now, with its variables filled in as Grafana does."""
        variables = {"cluster": cluster, "instance": ".*", "group": ".*", "__rate_interval": "5m"}
        query = re.sub(r"\$(\w+)", lambda name: variables[name[1]], query)
        numbers = [series["value"][1] for series in self.ask("query", query=query)["result"]]
        return [float(number) for number in numbers if number != "NaN"]

    def shown(self, title: str, cluster: str = UNLABELLED) -> float | None:
        """The figure of a panel that has one."""
        (query,) = [query for panel, query in QUERIES if panel == title]
        values = self.values(query, cluster)
        assert len(values) <= 1, title
        return values[0] if values else None

    def state(self, cluster: str = UNLABELLED) -> dict[str, float | None]:
        return {title: self.shown(title, cluster) for title in HEALTHY}

    def wait_for_figure(self, title: str, least: int) -> None:
        wait_for(f"{title}: {least} or more", lambda: (self.shown(title) or 0) >= least)

    def wait_for_data(self, query: str) -> list[float]:
        return wait_for(query, lambda: self.values(query))

    def wait_for_panels(self) -> None:
        """Waits until each query of the dashboard has given data, for one of the clusters."""
        empty = set(QUERIES)

        def filled() -> bool:
            for title, query in list(empty):
                if self.values(query) or self.values(query, SECURED):
                    empty.remove((title, query))
            return not empty

        try:
            wait_for("data in all panels", filled)
        except AssertionError as error:
            error.add_note(f"Without data: {sorted(empty)}")
            raise


@contextmanager
def running_prometheus(folder: Path, jobs: list[dict[str, Any]]) -> Iterator[Prometheus]:
    intervals = {"scrape_interval": "2s", "evaluation_interval": "2s"}
    config, address = folder / "prometheus.yml", free_address()
    # JSON is YAML.
    config.write_text(
        json.dumps({"global": intervals, "rule_files": [str(RULES)], "scrape_configs": jobs})
    )
    flags = [
        f"--config.file={config}",
        f"--storage.tsdb.path={folder / 'prometheus'}",
        f"--web.listen-address={address}",
    ]
    with Process(folder / "prometheus.log", "prometheus", *flags) as process:
        process.wait_for_output("Server is ready to receive web requests")
        yield Prometheus(address)


def scrape_jobs(name: str, targets: dict[str, Any], **options: Any) -> list[dict[str, Any]]:
    return [
        {"job_name": name + page, "metrics_path": f"/metrics{page}", "static_configs": [targets]}
        | options
        for page in ("", "/topics", "/groups", "/users")
    ]


def three_brokers(folder: Path) -> tuple[Highwater, list[dict[str, Any]]]:
    """A cluster that is not started yet, and its jobs, none of which is named `highwater`."""
    cluster = Highwater(folder, 3, BUSY_DISK)
    addresses = [free_address() for _ in range(3)]
    for broker, address in enumerate(addresses, 1):
        cluster.configure(broker, {"server.http.address": address})
    return cluster, scrape_jobs("events", {"targets": addresses})


def secured_jobs(secured: Secured) -> list[dict[str, Any]]:
    return scrape_jobs(
        "secured",
        {"targets": [secured.http], "labels": {"cluster": SECURED}},
        scheme="https",
        tls_config={"ca_file": secured.ca},
        authorization={"credentials": secured.metrics_token},
    )


def meet_refusals_and_a_quota(secured: Secured, admin: Client) -> None:
    def cli(*arguments: object) -> None:
        run(binary("highwater"), "--local", secured.folder / "broker-1/data", *arguments)

    password = secured.folder / "admin/password"
    cli("user", "create", "guest", "--new-password-file", password)
    cli("quota", "set", "admin", "--produce", "10KiB/s")
    topic = admin.create_topic()
    for _ in range(2):
        admin.send(topic, [{"value": bytes(60 << 10)}])
    admin.read(topic)

    guest = admin.settings | {"sasl.username": "guest"}
    (report,) = Client(secured.kafka, guest).send(topic, [{}], {"enable.idempotence": False})
    assert "AUTHORIZATION_FAILED" in str(report.error())

    errors: list[KafkaError] = []
    stranger = Producer(guest | {"sasl.password": "wrong", "error_cb": errors.append})
    stranger.produce(topic, "a")
    wait_for("the refusal", lambda: stranger.poll(0) and "_AUTHENTICATION" in str(errors))


def test_rules_pass_their_cases() -> None:
    require("promtool")
    run("promtool", "check", "rules", RULES)
    run("promtool", "test", "rules", CASES)


def test_prometheus_accepts_the_configuration_in_the_guide(tmp_path: Path) -> None:
    require("promtool")
    (sample,) = re.findall(r"(?ms)^```yaml\n(.*?)^```$", (DOCS / "run/monitor.md").read_text())
    (tmp_path / "prometheus.yml").write_text(sample)
    run("promtool", "check", "config", tmp_path / "prometheus.yml")


def test_every_alert_has_a_case() -> None:
    """Such a case expects the alert for the cluster `bad`, and for no other."""
    case = r'cluster="good".*\n.*\n.*count by \(cluster\) \(ALERTS\{alertname="(\w+)".*[&*]bad\b'
    alerts = re.findall(r"- alert: (\w+)", RULES.read_text())
    assert set(re.findall(case, CASES.read_text())) == set(alerts) != set()


def test_panels_do_not_overlap() -> None:
    cells = [
        cell
        for at in (panel["gridPos"] for panel in PANELS)
        for cell in product(range(at["x"], at["x"] + at["w"]), range(at["y"], at["y"] + at["h"]))
    ]
    assert len(set(cells)) == len(cells)
    assert max(x for x, _ in cells) < 24
    assert len({panel["id"] for panel in PANELS}) == len(PANELS)


def test_every_selector_names_the_cluster() -> None:
    for title, query in QUERIES:
        selectors = re.findall(r"\b(?:highwater_\w+|up|ALERTS)\b(\{[^}]*)?", query)
        assert selectors, title
        assert all('cluster="$cluster"' in selector for selector in selectors), title


def test_every_query_has_data(group: str, tmp_path: Path) -> None:
    """Logins and quotas come from a second cluster, of one broker."""
    require("prometheus")
    cluster, jobs = three_brokers(tmp_path)
    secured = Secured(tmp_path / "secured")
    jobs += secured_jobs(secured)
    login = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": secured.ca,
        "sasl.mechanism": "PLAIN",
        "sasl.username": "admin",
        "sasl.password": secured.password,
    }
    with cluster, secured.running({}), running_prometheus(tmp_path, jobs) as prometheus:
        # Rates need a sample from before the traffic.
        wait_for("all pages", lambda: prometheus.values("sum(up)") == [16])
        meet_refusals_and_a_quota(secured, Client(secured.kafka, login))
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(3)
        topic = client.create_topic(3)
        compacted = client.create_topic(config={"cleanup.policy": "compact"})
        client.produce(topic, map(str, range(10_000)))
        client.produce(compacted, ["same"] * 100)
        client.transact(topic, ["committed", "aborted"])
        highwater = [binary("highwater"), "--brokers", cluster.grpc]
        run(*highwater, "group", "seek", "workers", "--queue", "--to", "start", "--topics", topic)
        subscribe = [*highwater, "consume", topic]
        with Member(client, group, topic, {}) as member, Process(tmp_path / "read.log", *subscribe):
            member.wait_for_records(10_001)
            prometheus.wait_for_data("highwater_compaction_removed_records_total > 0")
            prometheus.wait_for_data("highwater_transactions_committed_total > 0")
            prometheus.wait_for_data("highwater_group_topic_lag_seconds")

            # Each cluster shows its own figures.
            wait_for("a healthy cluster", lambda: prometheus.state() == HEALTHY)
            assert prometheus.shown("Brokers up", SECURED) == 1
            for variable in DASHBOARD["templating"]["list"][1:]:
                query = variable["query"]["query"]
                ((series, label),) = re.findall(r"^label_values\((.*), (\w+)\)$", query)
                selector = series.replace("$cluster", UNLABELLED)
                assert prometheus.ask(f"label/{label}/values", **{"match[]": selector}), query

            # "Brokers found down" has nothing to show before.
            cluster.kill(3)
            prometheus.wait_for_figure("Brokers down", 1)
            assert prometheus.shown("Brokers down", SECURED) == 0
            (rules,) = prometheus.ask("rules")["groups"]
            assert [rule for rule in rules["rules"] if rule["health"] != "ok"] == []
            prometheus.wait_for_panels()


def test_the_first_row_shows_an_outage(tmp_path: Path) -> None:
    require("prometheus")
    second_row = [index for index, panel in enumerate(PANELS) if panel["type"] == "row"][1]
    assert set(HEALTHY) <= {panel["title"] for panel in PANELS[:second_row]}
    cluster, jobs = three_brokers(tmp_path)
    with cluster, running_prometheus(tmp_path, jobs) as prometheus:
        client = Client(cluster.bootstrap)
        client.wait_for_brokers(3)
        client.create_topic(3, {"min.insync.replicas": "3"})
        wait_for("a healthy cluster", lambda: prometheus.state() == HEALTHY)

        cluster.kill(3)
        prometheus.wait_for_figure("Brokers down", 1)
        prometheus.wait_for_figure("Under-replicated", 3)
        prometheus.wait_for_figure("Below min.insync", 3)
        left = {"Brokers up": 2, "Brokers down": 1, "Without a leader": 0, "Controller": 1}
        wait_for(f"{left}", lambda: left.items() <= prometheus.state().items())
        # One alert, although four jobs miss the broker.
        alerts = 'ALERTS{alertname="HighwaterBrokerDown"}'
        assert prometheus.wait_for_data(alerts) == [1]

        cluster.kill(2)
        prometheus.wait_for_figure("Brokers down", 2)
        prometheus.wait_for_figure("Without a leader", 3)
        wait_for("no controller", lambda: prometheus.shown("Controller") == 0)

        # With nobody to ask, no figure stays green.
        cluster.kill(1)
        dark = dict.fromkeys(HEALTHY) | {"Brokers up": 0, "Brokers down": 3}
        wait_for("unknown figures", lambda: prometheus.state() == dark)

        cluster.start(1, 2, 3)
        wait_for("a healthy cluster", lambda: prometheus.state() == HEALTHY)
