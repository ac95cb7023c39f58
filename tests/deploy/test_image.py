"""The image and the compose files in a Docker engine."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.engine import IMAGE, Engine, running_engine
from deploy.programs import PLAIN, SECURE
from harness.brokers import binary
from harness.processes import require, run, wait_for

# Judges at once, and keeps the image's command.
IMPATIENT = ["--health-interval=1s", "--health-start-period=1ms", "--health-retries=2"]


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    with running_engine(tmp_path_factory.mktemp("docker")) as engine:
        engine.build_image()
        yield engine


@contextmanager
def composed(engine: Engine, file: str) -> Iterator[None]:
    try:
        engine.compose(file, "up", "--no-build", "--wait")
        yield
    finally:
        engine.compose(file, "down", "--volumes")


def wait_for_health(engine: Engine, container: str, status: str, saying: str) -> None:
    def is_judged() -> bool:
        health = json.loads(engine.docker("inspect", "--format={{json .State.Health}}", container))
        return bool(health["Status"] == status and saying in health["Log"][-1]["Output"])

    wait_for(f"{status}: {saying}", is_judged)


def kcat(engine: Engine, options: str, stdin: str = "") -> str:
    return run(*engine.on_host, "kcat", "-q", *options.split(), stdin=stdin)


def test_the_health_check_follows_its_broker(engine: Engine) -> None:
    broker = engine.docker("run", "--detach", *IMPATIENT, IMAGE)
    wait_for_health(engine, broker, "healthy", "ready")
    engine.docker("kill", "--signal=STOP", broker)
    wait_for_health(engine, broker, "unhealthy", "no broker responds")
    engine.docker("kill", "--signal=CONT", broker)
    wait_for_health(engine, broker, "healthy", "ready")
    engine.docker("stop", "--time=60", broker)
    assert engine.docker("wait", broker) == "0"


def test_a_broker_that_waits_for_its_cluster_is_unhealthy(engine: Engine) -> None:
    seeds = "--seeds=1@127.0.0.1:7411,2@127.0.0.1:7421"
    broker = engine.docker("run", "--detach", *IMPATIENT, IMAGE, seeds)
    wait_for_health(engine, broker, "unhealthy", "the broker is")
    engine.docker("stop", "--time=60", broker)
    assert engine.docker("wait", broker) == "0"


def test_compose_serves_both_protocols_and_keeps_the_data(engine: Engine) -> None:
    require("kcat")
    highwater = [*engine.on_host, binary("highwater"), "--brokers", "localhost:9410"]
    records = sorted(map(str, range(1000)))
    with composed(engine, PLAIN):
        run(*highwater, "topic", "create", "orders", "-p", "12", "-r", "3")
        keyed = "".join(f"{record}:{record}\n" for record in records)
        kcat(engine, "-b localhost:9492 -P -K: -t orders", keyed)
        assert sorted(run(*highwater, "consume", "orders", "-e").split()) == records
        for port in (9420, 9421, 9422):
            run(
                *engine.on_host,
                binary("highwater-broker"),
                "probe",
                f"--http-listen=127.0.0.1:{port}",
            )

        engine.compose(PLAIN, "down")
        engine.compose(PLAIN, "up", "--no-build", "--wait")
        engine.compose(PLAIN, "kill", "broker-1")
        assert sorted(kcat(engine, "-b localhost:9493 -C -e -t orders").split()) == records


def test_the_secure_file_makes_its_own_secrets(engine: Engine, tmp_path: Path) -> None:
    require("kcat")
    with composed(engine, SECURE):
        engine.compose(SECURE, "cp", "init:/srv/highwater/admin", tmp_path)
        ca, password = tmp_path / "admin/ca.pem", tmp_path / "admin/password"
        login = ["--tls-ca", ca, "--user", "admin", "--password-file", password]
        highwater = [*engine.on_host, binary("highwater"), "--brokers", "localhost:9410", *login]
        run(*highwater, "topic", "create", "orders", "-p", "3", "-r", "3")
        secured = (
            f"-b localhost:9492 -X security.protocol=SASL_SSL -X ssl.ca.location={ca} "
            "-X sasl.mechanism=PLAIN -X sasl.username=admin "
            f"-X sasl.password={password.read_text()}"
        )
        kcat(engine, f"{secured} -P -t orders", "one\n")
        assert kcat(engine, f"{secured} -C -e -t orders") == "one\n"
        assert run(*highwater, "consume", "orders", "-e") == "one\n"
