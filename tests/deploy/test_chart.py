"""The Helm chart in a real control plane, and its pods as local processes."""

import json
import re
import secrets
import shlex
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from deploy.control_plane import NODES, Kubernetes, control_plane
from deploy.local_pod import LocalPod
from deploy.programs import (
    MODEST,
    ROOT,
    TOOLS,
    cli,
    cli_json,
    http_status,
    loopback_network,
    sample,
    shell,
)
from harness.brokers import binary
from harness.processes import TIMEOUT_S, attempt, free_address, run, wait_for
from harness.rdkafka import Client

CHART = ROOT / "deploy" / "helm" / "highwater"
Values = dict[str, Any]

INSECURE: Values = {"insecure": True}
SECURE: Values = {"tls": {"secret": "tls"}, "auth": {"secret": "auth"}}
VARIANTS: dict[str, Values] = {
    "secure": SECURE,
    "one broker": {**INSECURE, "replicas": 1, "disruptionBudget": False, "ports": {"web": None}},
    "node ports": {**SECURE, "external": {"enabled": True, "type": "NodePort", "host": "n.test"}},
    "everything": {
        **SECURE,
        "image": {"repository": "registry.test/highwater", "tag": "1", "pullSecrets": ["pull"]},
        "replicas": 5,
        "bindAddress": "[::]",
        "external": {
            "enabled": True,
            "host": "broker-{id}.test",
            "annotations": {"dns.test/name": "broker-{id}.test"},
            "loadBalancerSourceRanges": ["192.0.2.0/24"],
        },
        "brokers": {"2": {"rack": "b", "externalHost": "192.0.2.2"}},
        "config": {"log.format": "json", "cluster.seeds": "4@elsewhere.test:7411"},
        "storage": {"size": "1Ti", "className": "fast"},
        "antiAffinity": "preferred",
        "zoneSpread": "DoNotSchedule",
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"key": "brokers", "operator": "Exists"}],
        "priorityClassName": "high",
        "podAnnotations": {"team": "events"},
        "podLabels": {"team": "events"},
        "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
        "env": [{"name": "AWS_REGION", "value": "eu-west-1"}],
        "envFrom": [{"secretRef": {"name": "bucket"}}],
        "extraVolumes": [{"name": "ca", "configMap": {"name": "ca"}}],
        "extraVolumeMounts": [{"name": "ca", "mountPath": "/etc/bucket"}],
        "serviceAccountName": "brokers",
        "automountServiceAccountToken": True,
        "updateStrategy": "RollingUpdate",
    },
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as kubernetes:
        yield kubernetes


@pytest.fixture
def kubernetes(cluster: Kubernetes) -> Kubernetes:
    return cluster.new_namespace()


@pytest.fixture
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """With a short name, for the path of the brokers' admin.sock."""
    return tmp_path_factory.mktemp("pods")


def values_flag(folder: Path, values: Values) -> str:
    file = folder / "values.json"
    file.write_text(json.dumps({"image": {"repository": "registry.test/highwater"}, **values}))
    return f"--values={file}"


def install(kubernetes: Kubernetes, folder: Path, values: Values) -> str:
    """Installs or upgrades the release `highwater`, and returns its notes."""
    flag = values_flag(folder, values)
    return run(*kubernetes.command("helm"), "upgrade", "--install", "highwater", CHART, flag)


def local_pods(kubernetes: Kubernetes, folder: Path, network: str, count: int) -> list[LocalPod]:
    return [LocalPod(kubernetes, pod, folder, network) for pod in kubernetes.scheduled_pods(count)]


def free_ports(*names: str) -> dict[str, int]:
    return {name: int(free_address().split(":")[1]) for name in names}


def runnable(values: Values) -> Values:
    ports = free_ports("client", "peer", "http", "kafka", "web")
    return {"ports": ports, "config": MODEST, **values}


def start(running: ExitStack, *pods: LocalPod) -> None:
    processes = [running.enter_context(pod.start()) for pod in pods]
    for pod, process in zip(pods, processes, strict=True):
        pod.wait_for_probe("readiness", process)


def brokers(count: int, *connection: object) -> list[Any]:
    def listed() -> list[Any]:
        found: list[Any] = cli_json("cluster", "brokers", *connection)
        return found if len(found) == count else []

    return wait_for(f"{count} brokers", listed)


def test_the_chart_has_the_version_of_the_workspace() -> None:
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    lines = (CHART / "Chart.yaml").read_text().splitlines()
    assert {f'version: "{version}"', f'appVersion: "{version}"'} <= set(lines)


@pytest.mark.parametrize("variant", VARIANTS)
def test_helm_and_the_api_server_accept_it(
    variant: str, kubernetes: Kubernetes, folder: Path
) -> None:
    helm, flag = kubernetes.command("helm"), values_flag(folder, VARIANTS[variant])
    run(*helm, "lint", "--strict", CHART, flag)
    objects = run(*helm, "template", "events", CHART, flag)
    strictly = ["--server-side", "--validate=strict", "--warnings-as-errors", "--dry-run=server"]
    applied = kubernetes.kubectl("apply", *strictly, "--filename=-", stdin=objects)
    assert "statefulset.apps/events-highwater " in applied


@pytest.mark.parametrize(
    ("values", "complaint"),
    [
        ({}, "set tls.secret and auth.secret, or insecure=true"),
        ({"tls": {"secret": "tls"}}, "set tls.secret and auth.secret"),
        ({**SECURE, **INSECURE}, "insecure turns TLS and logins off"),
        ({"insecure": "false"}, "/insecure"),
        ({**SECURE, "config": {"insecure": True}}, "config cannot have insecure"),
        ({**INSECURE, "config": {"broker_id": 1}}, "config cannot have broker_id"),
        ({**INSECURE, "image": {"tag": "1"}}, "set image.repository"),
        ({**INSECURE, "env": [{"name": "HIGHWATER_RACK"}]}, "env cannot have HIGHWATER_RACK"),
        ({**INSECURE, "replica": 5}, "'replica'"),
        ({**INSECURE, "replicas": 0}, "/replicas"),
        ({**INSECURE, "external": {"enabled": True}}, "set external.host"),
        ({**INSECURE, "external": {"enabled": True, "host": "one.test"}}, "needs {id}"),
        ({**INSECURE, "rackFromZone": True, "brokers": {"1": {"rack": "a"}}}, "not both"),
    ],
)
def test_wrong_values_are_refused(values: Values, complaint: str, folder: Path) -> None:
    done = attempt(TOOLS / "helm", "template", CHART, values_flag(folder, values))
    assert done.returncode != 0
    assert complaint in done.stderr


def test_brokers_have_names_before_they_are_ready_and_get_no_clients(
    kubernetes: Kubernetes, folder: Path
) -> None:
    install(kubernetes, folder, {**INSECURE, "external": {"enabled": True, "host": "b{id}.test"}})
    names = [pod["metadata"]["name"] for pod in kubernetes.scheduled_pods(3)]
    assert names == ["highwater-1", "highwater-2", "highwater-3"]
    for number, name in enumerate(names, 1):
        status = json.dumps({"status": {"phase": "Running", "podIP": f"192.0.2.{number}"}})
        kubernetes.kubectl("patch", "pod", name, "--subresource=status", "--patch", status)

    def endpoints() -> set[tuple[str, str, bool]]:
        return {
            (
                part["metadata"]["labels"]["kubernetes.io/service-name"],
                endpoint["targetRef"]["name"],
                endpoint["conditions"]["ready"],
            )
            for part in kubernetes.get("endpointslices")["items"]
            for endpoint in part["endpoints"] or []
            # A port whose target no container has is left out.
            if len(part["ports"]) >= 2
        }

    expected = {
        *(("highwater-brokers", name, True) for name in names),
        *(("highwater", name, False) for name in names),
        *((f"{name}-external", name, True) for name in names),
    }
    wait_for(f"the endpoints {expected}", lambda: endpoints() == expected)
    wait_for(
        "a budget that wants two of the three",
        lambda: kubernetes.get("pdb", "highwater")["status"]["desiredHealthy"] == 2,
    )


def test_three_pods_found_a_secure_cluster_which_grows_without_restarts(
    kubernetes: Kubernetes, folder: Path
) -> None:
    network, certificates, password = loopback_network(), folder / "certs", folder / "password"
    hosts = ",".join(f"{number}@{network}.{number}" for number in range(1, 5))
    cli("tls", "dev-ca", certificates, "--broker", hosts)
    files = [certificates / "ca.pem", *certificates.glob("broker-*")]
    kubernetes.kubectl("create", "secret", "generic", "tls", *(f"--from-file={f}" for f in files))
    password.touch(0o600)
    password.write_text(secrets.token_hex(16))
    kubernetes.kubectl(
        *("create", "secret", "generic", "auth"),
        f"--from-literal=first-admin=admin:{password.read_text()}",
        f"--from-literal=metrics-token={secrets.token_hex(16)}",
    )
    outside = free_ports("client", "kafka")
    external = {"enabled": True, "host": f"{network}.{{id}}", "ports": outside}
    values = runnable({**SECURE, "rackFromZone": True, "external": external})
    notes = install(kubernetes, folder, values)

    placed = [pod["spec"]["nodeName"] for pod in kubernetes.scheduled_pods(3)]
    assert len({NODES[node] for node in placed}) == 3
    first, *others = pods = local_pods(kubernetes, folder, network, 3)
    first.check()
    authority = f"--tls-ca={certificates / 'ca.pem'}"
    login = [authority, "--user=admin", f"--password-file={password}"]
    inside = [f"--brokers={first.address('client')}", *login]

    with ExitStack() as running:
        # Alone it waits, and no probe has it killed for that.
        waiting = running.enter_context(first.start())
        first.wait_for_probe("startup", waiting)
        waiting.wait_for_output("waiting for a cluster")
        assert first.probe("liveness")
        assert not first.probe("readiness")
        start(running, *others)
        first.wait_for_probe("readiness", waiting)

        assert [broker["rack"] for broker in brokers(3, *inside)] == [NODES[n] for n in placed]
        cli("topic", "create", "orders", "-r3", *inside)
        cli("produce", "orders", *inside, stdin="one\n")
        from_outside = [f"--brokers={first.address('external-client')}", *login]
        assert cli("consume", "orders", "-e", *from_outside) == "one\n"
        sasl = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(certificates / "ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "admin",
            "sasl.password": password.read_text(),
        }
        for port in ("kafka", "external-kafka"):
            client = Client(first.address(port), sasl)
            client.wait_for_brokers(3)
            known = client.admin.list_topics(timeout=TIMEOUT_S).brokers.values()
            assert {f"{b.host}:{b.port}" for b in known} == {pod.address(port) for pod in pods}

        anonymous = attempt(binary("highwater"), "topic", "list", inside[0], authority)
        assert "AUTHENTICAT" in anonymous.stderr
        assert http_status(first.address("http"), "/metrics", tls=True) == 401
        assert http_status(first.address("web"), "/ui/", tls=True) == 200
        assert http_status(first.address("web"), "/subjects", tls=True) == 401
        *noted, directory = notes.split("-- highwater ")[1].split()
        assert len(cli_json(*noted, first.path(directory))) == 3
        health = [*inside[:-1], "--password-file=/dev/stdin", "cluster", "health"]
        wait_for("good health", lambda: cli(*health, stdin=password.read_text()) == "ok\n")

        template = kubernetes.get("statefulset", "highwater")["spec"]["template"]
        notes = install(kubernetes, folder, {**values, "replicas": 4})
        assert kubernetes.get("statefulset", "highwater")["spec"]["template"] == template
        start(running, local_pods(kubernetes, folder, network, 4)[3])
        brokers(4, *inside)

        (question,) = re.findall(r"-- highwater (cluster may-stop .*) \|\| break", notes)
        *words, directory = question.replace("$n", "1").split()
        assert cli(*words, first.path(directory)) == "yes\n"


def test_one_pod_grows_to_three_and_all_come_back(kubernetes: Kubernetes, folder: Path) -> None:
    network = loopback_network()
    racks = {"1": {"rack": "a"}, "2": {"rack": "b"}}
    values = runnable({**INSECURE, "brokers": racks})
    install(kubernetes, folder, {**values, "replicas": 1})
    (first,) = local_pods(kubernetes, folder, network, 1)
    first.check()
    connection = f"--brokers={first.address('client')}"

    with ExitStack() as running:
        start(running, first)
        cli("topic", "create", "orders", connection)
        cli("produce", "orders", connection, stdin="one\n")
        install(kubernetes, folder, values)
        start(running, *local_pods(kubernetes, folder, network, 3)[1:])
        assert [broker["rack"] or "" for broker in brokers(3, connection)] == ["a", "b", ""]

    # The first pod gets the longer list of seeds, and keeps its volume.
    kubernetes.kubectl("delete", "pod", "highwater-1", "--force", "--wait=false")
    with ExitStack() as running:
        start(running, *local_pods(kubernetes, folder, network, 3))
        assert cli("consume", "orders", "-e", connection) == "one\n"


def set_ready(kubernetes: Kubernetes, *numbers: int) -> None:
    conditions = [{"type": "Ready", "status": "True"}]
    status = json.dumps({"status": {"phase": "Running", "conditions": conditions}})
    for number in numbers:
        kubernetes.kubectl(
            "patch", "pod", f"highwater-{number}", "--subresource=status", "--patch", status
        )


def wait_for_controller(kubernetes: Kubernetes, ready: int) -> None:
    """Until the controller has acted on the newest StatefulSet, with this many pods ready."""

    def has_acted() -> bool:
        found = kubernetes.get("statefulset", "highwater")
        is_current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
        return bool(is_current and found["status"].get("readyReplicas", 0) == ready)

    wait_for(f"a StatefulSet with {ready} ready pods", has_acted)


def test_an_upgrade_stops_no_second_broker(kubernetes: Kubernetes, folder: Path) -> None:
    def running() -> dict[str, str]:
        pods = [pod["metadata"] for pod in kubernetes.get("pods")["items"]]
        return {pod["name"]: pod["uid"] for pod in pods if "deletionTimestamp" not in pod}

    rolling = {"updateStrategy": "RollingUpdate"}
    newer = {**INSECURE, "image": {"repository": "registry.test/highwater", "tag": "newer"}}
    install(kubernetes, folder, {**INSECURE, **rolling})
    kubernetes.scheduled_pods(3)
    set_ready(kubernetes, 2, 3)
    wait_for_controller(kubernetes, ready=2)
    before = running()

    upgrade = [*kubernetes.command("helm"), "upgrade", "highwater", CHART]
    refused = attempt(*upgrade, values_flag(folder, {**newer, **rolling}))
    assert "only 2 of 3 brokers are ready" in refused.stderr

    install(kubernetes, folder, newer)
    wait_for_controller(kubernetes, ready=2)
    assert running() == before

    set_ready(kubernetes, 1)
    wait_for_controller(kubernetes, ready=3)
    install(kubernetes, folder, {**newer, **rolling, "minReadySeconds": 0})
    wait_for("the first restart", lambda: set(running()) == {"highwater-1", "highwater-2"})


def play(kubernetes: Kubernetes, folder: Path, script: str) -> None:
    """Runs commands of the guide, with tools that know only the tests' cluster."""
    functions = [
        f'{tool}() {{ {shlex.join(map(str, kubernetes.command(tool)))} "$@"; }}'
        for tool in ("kubectl", "helm")
    ]
    shell(folder, "\n".join([*functions, script]))


def test_the_guide_installs_a_secure_cluster(cluster: Kubernetes, folder: Path) -> None:
    """The guide's certificates name hosts in the namespace `default`."""
    (folder / "deploy").symlink_to(ROOT / "deploy")
    play(cluster, folder, sample("helm install").replace("REGISTRY", "registry.test"))
    for pod in local_pods(cluster, folder, loopback_network(), 3):
        pod.check()


def test_the_guide_gives_the_pods_a_bucket(kubernetes: Kubernetes, folder: Path) -> None:
    """The pod is only checked, because a broker that runs would contact Amazon S3."""
    (folder / "keys").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=made-up\n")
    (folder / "bucket.yaml").write_text(sample("secretRef"))
    play(kubernetes, folder, sample("--from-env-file"))
    flag = values_flag(folder, {**INSECURE, "replicas": 1})
    play(kubernetes, folder, f"helm install highwater {CHART} {flag} --values=bucket.yaml")
    (pod,) = local_pods(kubernetes, folder, loopback_network(), 1)
    pod.check()


def test_a_pod_gets_the_credentials_of_a_bucket(kubernetes: Kubernetes, folder: Path) -> None:
    kubernetes.kubectl("create", "serviceaccount", "brokers")
    kubernetes.kubectl("create", "secret", "generic", "key", "--from-literal=AWS_ACCESS_KEY_ID=id")
    bucket = {"remote.url": "s3://logs/prod", "remote.endpoint": f"http://{free_address()}"}
    values = {
        "replicas": 1,
        "config": {**MODEST, **bucket},
        "envFrom": [{"secretRef": {"name": "key"}}],
        "env": [{"name": "AWS_SECRET_ACCESS_KEY", "value": "made-up"}],
        "serviceAccountName": "brokers",
    }
    install(kubernetes, folder, runnable({**INSECURE, **values}))
    (described,) = kubernetes.scheduled_pods(1)
    assert described["spec"]["serviceAccountName"] == "brokers"
    (pod,) = local_pods(kubernetes, folder, loopback_network(), 1)
    # A broker without credentials exits. This one runs, and waits for a bucket that is not there.
    with pod.start() as process:
        pod.wait_for_probe("readiness", process)


def test_a_pod_backs_up_to_a_volume_and_serves_the_console(
    kubernetes: Kubernetes, folder: Path
) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    kubernetes.create(
        {"kind": "PersistentVolumeClaim", "metadata": {"name": "backup"}, "spec": claim}
    )
    values = {
        "replicas": 1,
        "config": {**MODEST, "remote.url": "/mnt/backup/.", "server.web.hosts": "own.test"},
        "extraVolumes": [{"name": "backup", "persistentVolumeClaim": {"claimName": "backup"}}],
        "extraVolumeMounts": [{"name": "backup", "mountPath": "/mnt/backup"}],
    }
    install(kubernetes, folder, runnable({**INSECURE, **values}))
    (pod,) = local_pods(kubernetes, folder, loopback_network(), 1)
    connection = f"--brokers={pod.address('client')}"
    with ExitStack() as running:
        start(running, pod)
        cli("topic", "create", "orders", connection)
        cli("produce", "orders", connection, stdin="a record to back up\n")
        cli("remote", "backup", connection)
        objects = (file for file in pod.path("/mnt/backup").rglob("*") if file.is_file())
        assert any(b"a record to back up" in file.read_bytes() for file in objects)

        service = f"highwater.{kubernetes.namespace}.svc.cluster.local"
        for host, status in {
            "highwater": 200,
            service: 200,
            "own.test": 200,
            "o.test": 403,
        }.items():
            assert http_status(pod.address("web"), "/subjects", host=host) == status, host
    ports = kubernetes.get("service", "highwater")["spec"]["ports"]
    assert "web" in {port["targetPort"] for port in ports}
