"""The blocks of docs/run/deploy.md that need systemd, a Docker engine or a kubelet.

Each test says which commands run as they are, and what stands in for the others.
"""

import re
import shlex
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any, override

import pytest

from deploy.control_plane import Kubernetes, control_plane
from deploy.local_pod import LocalPod
from deploy.programs import (
    MODEST,
    PLAIN,
    ROOT,
    TOOLS,
    cli,
    cli_json,
    env,
    loopback_network,
    sample,
    shell,
    variables,
)
from deploy.test_chart import SECURE, install, local_pods, runnable, set_ready
from deploy.test_compose import IDS, Compose
from deploy.test_package import Machine, only
from harness.brokers import binary
from harness.processes import Process, attempt, free_address, run, wait_for

SERVICE = "highwater-broker.service"
# apt reads which packages are installed, and no list of a repository.
WITHOUT_REPOSITORIES = [
    f"--option=Dir::{key}"
    for key in ("Etc::SourceList=/dev/null", "Etc::SourceParts=/dev/null", "Cache=/dev/null")
]


def words(folder: Path, line: str) -> list[str]:
    """A command as its program would get it: with patterns expanded, and without its comment."""
    return shell(folder, f"printf '%s\\n' {line}").splitlines()


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Built by the page's command, from the programs under test."""
    output = tmp_path_factory.mktemp("output")
    command, _docker = sample("deploy/package").splitlines()
    target = f"CARGO_TARGET_DIR={output / 'target'}"
    run("env", "-C", ROOT, target, "bash", "-c", command, timeout_s=500)
    (folder,) = re.findall(r"# into (\S+):", command)
    return output / str(folder)


def test_the_image_is_built_from_the_dockerfile_under_the_name_that_helm_gets() -> None:
    """The command is only read. test_image.py builds that Dockerfile where there is an engine."""
    _package, command = sample("docker build").splitlines()
    *build, name, context = words(ROOT, command)
    assert build == ["docker", "build", "-t"]
    assert (ROOT / context / "Dockerfile").is_file()
    assert f"image.repository=REGISTRY/{name} " in sample("helm install")


def use_free_ports(config: Path) -> str:
    """Returns the address for clients."""
    edited = re.sub(r"127\.0\.0\.1:741\d", lambda _: free_address(), config.read_text())
    config.write_text(edited)
    return str(re.findall(r'\[server.client\]\naddress = "(.*)"', edited)[0])


def test_the_package_is_installed_configured_and_enabled(packages: Path, tmp_path: Path) -> None:
    """apt plans the installation, and dpkg does it. The unit's commands stand in for `--now`."""
    apt, editor, systemctl = (words(packages, it) for it in sample("apt install").splitlines())
    machine = Machine(tmp_path / "root")
    plan = run("env", "-C", packages, "LC_ALL=C", *apt, "--simulate", *WITHOUT_REPOSITORIES)
    assert "\nInst highwater " in plan
    machine.dpkg("--install", packages / apt[-1])

    assert editor == ["editor", f"/{machine.config.relative_to(machine.root)}"]
    address = use_free_ports(machine.config)

    systemctl.remove("--now")
    run(*systemctl, f"--root={machine.root}")
    assert (machine.root / "etc/systemd/system/multi-user.target.wants" / SERVICE).is_symlink()
    with machine.start() as broker:
        broker.wait_for_output(f"ready {address}")


def test_the_tarball_gives_systemd_its_user_and_unit(packages: Path, tmp_path: Path) -> None:
    """A listing of the units in the temporary root stands in for `daemon-reload`."""
    for folder in ("etc", "usr/local"):
        (tmp_path / folder).mkdir(parents=True)
    root = f"--root={tmp_path}"
    stand_ins = f"""
        systemd-sysusers() {{ fakeroot systemd-sysusers {root} "$@"; }}
        systemctl() {{ [ "$*" = daemon-reload ] && command systemctl {root} list-unit-files; }}
    """
    script = re.sub(r" (/usr/local|/etc)", rf" {tmp_path}\1", sample("tar -xf"))
    assert SERVICE in shell(packages, stand_ins + script)
    (user,) = re.findall(r"(?m)^User=(.*)$", only(tmp_path, f"**/{SERVICE}").read_text())
    assert re.search(rf"(?m)^{user}:", (tmp_path / "etc/passwd").read_text())


@contextmanager
def refusing_bucket() -> Iterator[tuple[str, list[str]]]:
    """Yields its endpoint, and the `Authorization` headers that it has received."""
    received: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def refuse(self) -> None:
            received.append(self.headers.get("Authorization", ""))
            self.send_error(403)

        do_GET = do_HEAD = do_PUT = refuse  # noqa: N815

        @override
        def log_message(self, *_: Any, **__: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()


def test_the_broker_signs_with_the_key_in_the_environment_file(
    packages: Path, tmp_path: Path
) -> None:
    """The test reads the unit's `EnvironmentFile`, as systemd would."""
    machine = Machine(tmp_path / "root")
    machine.dpkg("--install", only(packages, "*.deb"))
    use_free_ports(machine.config)
    block = sample("/etc/highwater/environment")
    lines = [f"{name}=made-up" for name in re.findall(r"(\w+)=\.\.\.", block)]
    editor = f"""editor() {{ printf '%s\\n' {shlex.join(lines)} >> "$1"; }}\n"""
    shell(tmp_path, editor + block.replace(" /etc/", f" {machine.root}/etc/"))

    file = machine.root / machine.unit("EnvironmentFile").removeprefix("-/")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    with refusing_bucket() as (endpoint, received):
        bucket = {"remote.url": "s3://logs/prod", "remote.endpoint": endpoint}
        settings = env(variables({**MODEST, **bucket, "data_dir": machine.data}))[1:]
        command = ["env", "-i", *settings, *file.read_text().split(), *machine.command("ExecStart")]
        with Process(tmp_path / "broker.log", *command) as broker:
            wait_for("a request", lambda: received or not broker.is_running())
            assert "Credential=made-up/" in "".join(received)


def assert_compose_knows(line: str) -> None:
    """With `--help`, Compose parses the command and its flags, and needs no engine."""
    docker, compose, verb, *flags = words(ROOT, line)
    assert (docker, compose) == ("docker", "compose")
    usage = run(TOOLS / "docker-compose", verb, *flags, "--help")
    assert f"compose {verb} [OPTIONS]" in usage
    assert attempt(TOOLS / "docker-compose", verb, "--unknown", "--help").returncode != 0


def test_the_services_of_compose_take_the_topic(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Local processes stand in for the containers."""
    up, create, down = sample("docker compose up").splitlines()
    assert_compose_knows(up)
    assert_compose_knows(down)
    # Without `--file`, Compose has to choose the file that the page describes.
    configuration = ["env", "-C", ROOT, TOOLS / "docker-compose"]
    assert run(*configuration, "config") == run(*configuration, f"--file={PLAIN}", "config")

    folder = tmp_path_factory.mktemp("compose")
    compose = Compose(PLAIN, folder)
    with ExitStack() as running:
        for broker in IDS:
            running.enter_context(compose.start(broker))
        wait_for("healthy brokers", lambda: all(map(compose.is_healthy, IDS)))
        assert shell(folder, compose.local(1, create)).split()[-3:] == ["orders", "12", "3"]


class Kubelet(ExitStack):
    """Runs three pods as local processes, and replaces those that are deleted."""

    def __init__(self, kubernetes: Kubernetes, folder: Path, network: str) -> None:
        super().__init__()
        self._place = kubernetes, folder, network
        self._kubernetes = kubernetes
        self._processes: dict[int, Process] = {}

    def start(self, *numbers: int) -> list[LocalPod]:
        pods = local_pods(*self._place, 3)
        for number in numbers:
            self._processes[number] = self.enter_context(pods[number - 1].start())
        for number in numbers:
            pods[number - 1].wait_for_probe("readiness", self._processes[number])
        set_ready(self._kubernetes, *numbers)
        return pods

    def deleted(self) -> list[int]:
        pods = [pod["metadata"] for pod in self._kubernetes.get("pods")["items"]]
        return [int(pod["name"].split("-")[-1]) for pod in pods if "deletionTimestamp" in pod]

    def replace(self, number: int) -> None:
        self._processes[number].stop()
        assert self._processes[number].wait() == 0
        self._kubernetes.kubectl("delete", "pod", f"highwater-{number}", "--force", "--wait=false")
        self.start(number)


def create_secrets(kubernetes: Kubernetes, folder: Path, network: str) -> list[str]:
    """Returns the flags with which the administrator logs in."""
    certificates, password = folder / "certs", folder / "password"
    cli("tls", "dev-ca", certificates, "--broker", ",".join(f"{n}@{network}.{n}" for n in IDS))
    files = [certificates / "ca.pem", *certificates.glob("broker-*")]
    kubernetes.kubectl("create", "secret", "generic", "tls", *(f"--from-file={f}" for f in files))
    password.touch(0o600)
    password.write_text("a long password")
    kubernetes.kubectl(
        *("create", "secret", "generic", "auth"),
        f"--from-literal=first-admin=admin:{password.read_text()}",
        "--from-literal=metrics-token=a-long-token-for-the-metrics",
    )
    return [f"--tls-ca={files[0]}", "--user=admin", f"--password-file={password}"]


def kubectl_with_local_exec(kubernetes: Kubernetes, folder: Path) -> str:
    """A shell function whose `exec` runs the command here, on the folders of that pod."""
    return f"""
        kubectl() {{
            if [ "$1" = exec ] && [ "$3" = -- ]; then
                local root={folder}/${{2#highwater-}} command=("${{@:4}}")
                "${{command[@]/#\\//$root/}}"
            else
                {shlex.join(map(str, kubernetes.command("kubectl")))} "$@"
            fi
        }}
        PATH={binary("highwater").parent}:$PATH
    """


def test_the_loop_restarts_one_pod_at_a_time(tmp_path_factory: pytest.TempPathFactory) -> None:
    """`kubectl delete` and `kubectl wait` go to a real control plane."""
    folder, network = tmp_path_factory.mktemp("pods"), loopback_network()
    with (
        control_plane(tmp_path_factory.mktemp("kubernetes")) as kubernetes,
        Kubelet(kubernetes, folder, network) as kubelet,
    ):
        login = create_secrets(kubernetes, folder, network)
        install(kubernetes, folder, runnable(SECURE))
        first, *_ = kubelet.start(*IDS)
        connection = [f"--brokers={first.address('client')}", *login]
        wait_for("three brokers", lambda: len(cli_json("cluster", "brokers", *connection)) == 3)
        cli("topic", "create", "orders", "-r3", *connection)
        cli("produce", "orders", *connection, stdin="one\n")

        script = kubectl_with_local_exec(kubernetes, folder) + sample("kubectl delete pod")
        with Process(folder / "loop.log", "bash", "-c", script) as loop:
            for number in IDS:
                wait_for("a deletion", lambda: kubelet.deleted() or not loop.is_running())
                assert kubelet.deleted() == [number]
                assert loop.output().splitlines().count("yes") == number
                assert loop.output().count("condition met") == number - 1
                kubelet.replace(number)
            assert loop.wait() == 0
            assert loop.output().count("condition met") == len(IDS)
        assert cli("consume", "orders", "-e", *connection) == "one\n"
