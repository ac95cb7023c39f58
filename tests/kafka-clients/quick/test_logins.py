"""Each login method with stock clients, over TLS."""

import base64
import http.client
import json
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer
from kafka import KafkaProducer

from harness.brokers import binary, write_properties
from harness.half_open import half_open_connections
from harness.java import tool_command
from harness.processes import ENVIRONMENT, INSTALLED, TIMEOUT_S, require, run, wait_for
from harness.rdkafka import Client, Settings, values
from harness.secured import Secured

WITH_PASSWORD = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]
MECHANISMS = [*WITH_PASSWORD, "OAUTHBEARER"]
# Four ports keep server.max_half_open connections each. Keeping all would exceed this.
MAX_HALF_OPEN_KIB = 4 * 1024 * 25


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    cluster = Secured(tmp_path_factory.mktemp("secured"))
    with cluster.running({}):
        yield cluster


@pytest.fixture
def client(secured: Secured) -> Client:
    """Logs in by its certificate."""
    tls = {"security.protocol": "ssl", "ssl.ca.location": secured.ca}
    identity = {"ssl.certificate.location": secured.certificate, "ssl.key.location": secured.key}
    return Client(secured.kafka, tls | identity)


def sasl(secured: Secured, mechanism: str, typo: str = "") -> Settings:
    settings = {
        "bootstrap.servers": secured.kafka,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": secured.ca,
        "sasl.mechanism": mechanism,
    }
    if mechanism == "OAUTHBEARER":
        return {**settings, "oauth_cb": lambda _: (secured.token + typo, time.time() + 3600)}
    return {**settings, "sasl.username": "admin", "sasl.password": secured.password + typo}


def refusal(settings: Settings) -> str:
    errors: list[KafkaError] = []
    producer = Producer({**settings, "error_cb": errors.append})
    producer.produce("refused", "a")
    wait_for("the refusal", lambda: producer.poll(0) and "_AUTHENTICATION" in str(errors))
    return str(errors)


def java_tool(secured: Secured, mechanism: str, name: str, arguments: str, stdin: str = "") -> str:
    package, token_url = "org.apache.kafka.common.security", (secured.folder / "token").as_uri()
    module = "plain.Plain" if mechanism == "PLAIN" else "scram.Scram"
    account = f'username="admin" password="{secured.password}"'
    properties: dict[str, object] = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": secured.ca,
        "sasl.mechanism": mechanism,
        "sasl.jaas.config": f"{package}.{module}LoginModule required {account};",
    }
    if mechanism == "OAUTHBEARER":
        prefix = f"{package}.oauthbearer.OAuthBearerLogin"
        properties["sasl.jaas.config"] = f"{prefix}Module required;"
        properties["sasl.login.callback.handler.class"] = f"{prefix}CallbackHandler"
        properties["sasl.oauthbearer.token.endpoint.url"] = token_url
    config = write_properties(secured.folder / "client.properties", properties)
    java, *rest = tool_command(name, secured.kafka, f"{arguments} --command-config {config}")
    allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token_url}"
    return run(java, allowed, *rest, stdin=stdin)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_librdkafka(secured: Secured, client: Client, topic: str, mechanism: str) -> None:
    Client(secured.kafka, sasl(secured, mechanism)).produce(topic, ["a"])
    assert values(client.read(topic)) == ["a"]
    expected = "token" if mechanism == "OAUTHBEARER" else "the password is wrong"
    assert expected in refusal(sasl(secured, mechanism, typo="x"))


@pytest.mark.parametrize("mechanism", WITH_PASSWORD)
def test_kcat(secured: Secured, client: Client, topic: str, mechanism: str) -> None:
    require("kcat")
    config = write_properties(secured.folder / "kcat.conf", sasl(secured, mechanism))
    run("kcat", "-F", config, "-P", "-t", topic, stdin="a\n")
    assert values(client.read(topic)) == ["a"]


@pytest.mark.parametrize("mechanism", WITH_PASSWORD)
def test_kafka_python(secured: Secured, topic: str, mechanism: str) -> None:
    producer = KafkaProducer(
        bootstrap_servers=secured.kafka,
        security_protocol="SASL_SSL",
        ssl_cafile=secured.ca,
        sasl_mechanism=mechanism,
        sasl_plain_username="admin",
        sasl_plain_password=secured.password,
    )
    with closing(producer):
        assert producer.send(topic, b"a").get(TIMEOUT_S).offset == 0


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_java(secured: Secured, client: Client, topic: str, mechanism: str) -> None:
    arguments = f"--topic {topic} --request-timeout-ms 60000"
    java_tool(secured, mechanism, "ConsoleProducer", arguments, "a\n")
    assert values(client.read(topic)) == ["a"]


def test_java_logs_in_again_on_the_same_connection(tmp_path: Path) -> None:
    secured = Secured(tmp_path)
    with secured.running(
        {"auth.login_lifetime_ms": 2000, "server.kafka.auto_create_topics": "true"}
    ):
        arguments = "--topic t --num-records 100 --record-size 9 --throughput 5 --print-metrics"
        lines = java_tool(secured, "PLAIN", "ProducerPerformance", arguments).splitlines()
    assert any(line.startswith("100 records sent") for line in lines)
    (renewals,) = (line for line in lines if ":successful-reauthentication-total:" in line)
    assert float(renewals.split()[-1]) > 0


def test_grpcurl(secured: Secured) -> None:
    require("go")
    basic = base64.b64encode(f"admin:{secured.password}".encode()).decode()
    for method, flags in {
        "plain": ["-H", f"authorization: Basic {basic}"],
        "token": ["-H", f"authorization: Bearer {secured.token}"],
        "certificate": ["-cert", secured.certificate, "-key", secured.key],
    }.items():
        call = [secured.grpc, "highwater.v1.AuthService/WhoAmI"]
        answer = run(INSTALLED / "grpcurl", "-cacert", secured.ca, *flags, *call)
        assert json.loads(answer)["method"] == method


def test_half_open_connections_take_bounded_memory(tmp_path: Path) -> None:
    secured = Secured(tmp_path)
    with secured.running({}) as broker:
        without = broker.memory_kib()
        with half_open_connections(secured):
            Producer(sasl(secured, "SCRAM-SHA-256")).list_topics(timeout=TIMEOUT_S)
            assert broker.memory_kib() - without < MAX_HALF_OPEN_KIB


def test_no_output_shows_a_secret(tmp_path: Path) -> None:
    secured, outputs = Secured(tmp_path), []

    def whoami(flag: str, typo: str) -> None:
        command = [str(binary("highwater")), "whoami", "--log=trace", *flag.split(",")]
        command += [f"--brokers={secured.grpc}", f"--tls-ca={secured.ca}"]
        variables = {"HIGHWATER_PASSWORD": secured.password + typo, "JWT": secured.token + typo}
        done = subprocess.run(
            command, env=ENVIRONMENT | variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == len(typo), done.stderr[-1000:]
        outputs.append(done.stdout + done.stderr)

    with secured.running({"log.level": "trace", "audit.allowed": "true"}) as broker:
        for flag in ("--user=admin", "--user=admin,--mechanism=plain", "--token-command=echo $JWT"):
            whoami(flag, typo="")
            whoami(flag, typo="x")
        # What `ps` shows during a login: the broker, the command line, and the shell that it runs.
        processes = f"cat /proc/{broker.pid}/cmdline /proc/$PPID/cmdline /proc/$$/cmdline"
        whoami(f"--token-command={processes} > {tmp_path}/processes.log; echo $JWT", typo="")
        for mechanism in MECHANISMS:
            Producer(sasl(secured, mechanism)).list_topics(timeout=TIMEOUT_S)
            outputs.append(refusal(sasl(secured, mechanism, typo="x")))
        outputs.append(refusal({**sasl(secured, "PLAIN"), "sasl.username": secured.password}))
        tls = ssl.create_default_context(cafile=secured.ca)
        with closing(http.client.HTTPSConnection(secured.http, context=tls)) as port:
            for page in ("/metrics", "/metrics/users", "/readyz"):
                port.request(
                    "GET", page, None, {"authorization": f"Bearer {secured.metrics_token}"}
                )
                outputs.append(port.getresponse().read().decode())
        outputs.append(run(*secured.broker_command("config", "print")))
        broker.stop()
    everything = "".join([*outputs, *(log.read_text() for log in tmp_path.glob("*.log"))])
    for sign in ("TRACE", "highwater_login_failures_total{", "login_failed", "first_admin_file"):
        assert sign in everything
    assert "\0whoami\0" in everything
    assert "hw1." not in everything
    for secret in (secured.password, secured.metrics_token, secured.token[-40:]):
        # In base64 a secret has three forms, depending on where it begins.
        encoded = [base64.b64encode(secret[at : at + 24].encode()).decode() for at in range(3)]
        as_numbers = str(list(secret.encode()))[1:-1]
        forms = [secret, secret.encode().hex(), as_numbers, *encoded]
        assert not [form for form in forms if form in everything]
