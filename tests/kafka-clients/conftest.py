"""Fixtures. Tests share a broker, and keep apart by the names of their topics and groups."""

from collections.abc import Iterator

import pytest

from harness.brokers import Highwater, apache_kafka
from harness.rdkafka import Client, unique_name


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--apache-kafka",
        action="store_true",
        help="make the shared broker an Apache Kafka, to see whether a test expects what it does",
    )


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
