"""Kubernetes' control plane on loopback. Its nodes exist as objects only, so no pod runs."""

import json
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import starmap
from pathlib import Path
from typing import Any

from deploy.programs import TOOLS, env
from harness.processes import Process, attempt, free_address, run, wait_for

ZONE = "topology.kubernetes.io/zone"
NODES = {f"node-{zone}{number}": f"zone-{zone}" for zone in "abc" for number in (1, 2)}
VOLUMES = 30
CONTROLLERS = "statefulset,serviceaccount,persistentvolume-binder,endpointslice,disruption"


class Kubernetes:
    def __init__(self, folder: Path, namespace: str = "default") -> None:
        self._folder = folder
        self.namespace = namespace

    def command(self, tool: str) -> list[object]:
        """A tool that knows no cluster but this one, and writes nothing into the user's home."""
        own = {"HOME": str(self._folder), "KUBECONFIG": str(self._folder / "kubeconfig")}
        return ["env", "-i", *env(own)[1:], TOOLS / tool, "--namespace", self.namespace]

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        return run(*self.command("kubectl"), *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def create(self, *objects: dict[str, Any]) -> None:
        items = [{"apiVersion": "v1", **item} for item in objects]
        listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        self.kubectl("create", "--filename=-", stdin=listed)

    def new_namespace(self) -> Kubernetes:
        """One that takes only pods of the strictest standard."""
        name = f"test-{secrets.token_hex(4)}"
        labels = {f"pod-security.kubernetes.io/{how}": "restricted" for how in ("enforce", "warn")}
        self.create({"kind": "Namespace", "metadata": {"name": name, "labels": labels}})
        return Kubernetes(self._folder, name)

    def scheduled_pods(self, count: int) -> list[Any]:
        def scheduled() -> list[Any]:
            pods = [pod for pod in self.get("pods")["items"] if "nodeName" in pod["spec"]]
            return pods if len(pods) == count else []

        return wait_for(f"{count} pods on nodes", scheduled)


def _node(name: str, zone: str) -> dict[str, Any]:
    room = {"cpu": "64", "memory": "256Gi", "pods": "110"}
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: zone}},
        "status": {"capacity": room, "allocatable": room},
    }


def _volume(number: int) -> dict[str, Any]:
    return {
        "kind": "PersistentVolume",
        "metadata": {"name": f"volume-{number}"},
        "spec": {
            "capacity": {"storage": "1Ti"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": "/never-mounted"},
        },
    }


@contextmanager
def control_plane(folder: Path) -> Iterator[Kubernetes]:
    etcd, etcd_peer, api = f"http://{free_address()}", f"http://{free_address()}", free_address()
    token, key, kubeconfig = secrets.token_hex(16), folder / "accounts.key", folder / "kubeconfig"
    (folder / "tokens.csv").write_text(f"{token},tests,tests,system:masters\n")
    run("openssl", "genrsa", "-out", key, 2048)
    server = {"server": f"https://{api}", "certificate-authority": str(folder / "apiserver.crt")}
    kubeconfig.write_text(
        json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{"name": "tests", "cluster": server}],
                "users": [{"name": "tests", "user": {"token": token}}],
                "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "tests"}}],
                "current-context": "tests",
            }
        )
    )
    kubeconfig.chmod(0o600)
    kubernetes = Kubernetes(folder)

    with ExitStack() as running:

        def start(tool: str, *flags: str) -> Process:
            process = Process(folder / f"{tool}.log", "env", "-i", TOOLS / tool, *flags)
            return running.enter_context(process)

        start(
            "etcd",
            f"--data-dir={folder / 'etcd'}",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={etcd_peer}",
            f"--initial-advertise-peer-urls={etcd_peer}",
            f"--initial-cluster=default={etcd_peer}",
        )
        api_server = start(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--secure-port={api.split(':')[1]}",
            f"--cert-dir={folder}",
            f"--token-auth-file={folder / 'tokens.csv'}",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=198.51.100.0/24",
            f"--service-account-issuer=https://{api}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--feature-gates=PodTopologyLabelsAdmission=true",
            # No kubelet would take that taint away.
            "--disable-admission-plugins=TaintNodesByCondition",
        )

        def is_ready() -> bool:
            api_server.assert_running()
            return attempt(*kubernetes.command("kubectl"), "get", "--raw=/readyz").returncode == 0

        wait_for("the API server", is_ready)
        alone = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        start(
            "kube-controller-manager",
            *alone,
            f"--controllers={CONTROLLERS}",
            f"--flex-volume-plugin-dir={folder / 'plugins'}",
        )
        start("kube-scheduler", *alone)
        kubernetes.create(*starmap(_node, NODES.items()), *map(_volume, range(VOLUMES)))
        yield kubernetes
