"""Fixtures. Tests share a broker, and keep apart by the names of their topics and groups."""

import tomllib
from collections.abc import Iterator

import pytest

from harness.brokers import Highwater, apache_kafka
from harness.processes import SOURCES
from harness.rdkafka import Client, unique_name


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--apache-kafka",
        action="store_true",
        help="make the shared broker an Apache Kafka, to see whether a test expects what it does",
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    """Expects Apache Kafka to fail where Highwater is listed as better."""
    if not config.getoption("--apache-kafka"):
        return
    for entry in tomllib.loads((SOURCES / "long/differences.toml").read_text())["better"]:
        fails = pytest.mark.xfail(reason=entry["why"], strict=not entry.get("only_sometimes"))
        for item in items:
            if item.originalname == entry["test"]:
                item.add_marker(fails)


@pytest.fixture(scope="session")
def highwater(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Highwater]:
    if pytestconfig.getoption("--apache-kafka"):
        pytest.skip("needs Highwater")
    with Highwater(tmp_path_factory.mktemp("highwater")) as broker:
        yield broker


@pytest.fixture(scope="session")
def bootstrap(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[str]:
    if request.config.getoption("--apache-kafka"):
        with apache_kafka(tmp_path_factory.mktemp("kafka")) as address:
            yield address
    else:
        yield request.getfixturevalue("highwater").bootstrap


@pytest.fixture
def client(bootstrap: str) -> Client:
    return Client(bootstrap)


@pytest.fixture
def topic(client: Client) -> str:
    """An empty topic with one partition."""
    return client.create_topic()


@pytest.fixture
def group() -> str:
    return unique_name()
