"""A Docker engine of the tests' own, and the image without a registry or a compiler."""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.programs import ROOT, TOOLS
from harness.brokers import binary
from harness.processes import Process, require, run

IMAGE = "highwater:local"
PROGRAMS = ("highwater", "highwater-broker")
# The client that is packaged with the engine, and so can build with it.
DOCKER = "/usr/bin/docker"
CARGO = "#!/bin/sh\nmkdir -p target/dist && cp /built/* target/dist\n"


class Engine:
    """Its host is a network namespace, so that published ports are free and nothing gets out."""

    def __init__(self, folder: Path, pid: int) -> None:
        self._folder = folder
        settings = [f"DOCKER_HOST=unix://{folder}/socket", f"DOCKER_CONFIG={folder}/client"]
        self.on_host = ["nsenter", f"--target={pid}", "--net", "env", *settings]

    def docker(self, *arguments: object) -> str:
        return run(*self.on_host, "DOCKER_BUILDKIT=1", DOCKER, *arguments, timeout_s=300).strip()

    def compose(self, file: str, *arguments: object) -> str:
        return run(*self.on_host, TOOLS / "docker-compose", "--file", ROOT / file, *arguments)

    def build_image(self) -> None:
        """The Dockerfile as it is, on bases of this machine's files, where `cargo` only copies."""
        root = self._folder / "base"
        for program in PROGRAMS:
            _copy_libraries(binary(program), root)
        self._import(root, "runtime")

        for folder in ("bin", "built"):
            (root / folder).mkdir()
        for tool in map(Path("/bin").joinpath, ("sh", "mkdir", "cp")):
            shutil.copy(tool, root / "bin")
            _copy_libraries(tool, root)
        for program in PROGRAMS:
            run("strip", "-o", root / "built" / program, binary(program))
        (root / "bin/cargo").write_text(CARGO)
        (root / "bin/cargo").chmod(0o755)
        self._import(root, "builder")

        bases = ["--build-arg=BUILDER=builder", "--build-arg=RUNTIME=runtime"]
        self.docker("build", "--quiet", "--tag", IMAGE, *bases, ROOT)

    def _import(self, root: Path, name: str) -> None:
        archive = self._folder / f"{name}.tar"
        run("tar", "-cf", archive, "-C", root, ".")
        self.docker("import", archive, name)


def _copy_libraries(program: Path, root: Path) -> None:
    for library in re.findall(r"/(\S+) \(0x", run("ldd", program)):
        (root / library).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(Path("/", library), root / library)


@contextmanager
def running_engine(folder: Path) -> Iterator[Engine]:
    require("dockerd", DOCKER, "ip", "strip")
    if os.geteuid() != 0:
        pytest.skip("only root can start a Docker engine")
    (folder / "daemon.json").write_text("{}")
    places = {"config-file": "daemon.json", "data-root": "data", "exec-root": "run"}
    flags = [f"--{flag}={folder / name}" for flag, name in (places | {"pidfile": "pid"}).items()]
    apart = ["unshare", "--net", "--mount", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    dockerd = ["dockerd", f"--host=unix://{folder}/socket", *flags]
    with Process(folder / "dockerd.log", *apart, *dockerd) as process:
        try:
            process.wait_for_output("API listen on")
            yield Engine(folder, process.pid)
        finally:
            # Unlike a kill, this also ends its containers.
            process.stop()
