"""Child processes, ports for them, and waiting for what they do."""

import os
import random
import re
import resource
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Self

import pytest

# What takes longer than this hangs, even on a busy machine.
TIMEOUT_S = 120
SOURCES = Path(__file__).parents[1]
INSTALLED = SOURCES.parents[1] / "target" / "kafka-clients"
# Highwater takes settings from variables and profiles, which must not reach into the tests.
ENVIRONMENT = {
    **{name: value for name, value in os.environ.items() if not name.startswith("HIGHWATER_")},
    "XDG_CONFIG_HOME": str(INSTALLED / "no-profiles"),
}
# The tests of the web, which may run at the same time, use the ports below these.
PORTS = range(12_000, 32_000)
# The state of a listening socket in /proc/net/tcp.
TCP_LISTEN = "0A"

_reservations: list[socket.socket] = []


def require(*programs: str) -> None:
    """Skips the test if a runtime is missing."""
    for program in programs:
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")


def _reserve(port: int) -> bool:
    # Holding the UDP port of the same number keeps parallel tests from choosing it too.
    reservation = socket.socket(type=socket.SOCK_DGRAM)
    try:
        reservation.bind(("127.0.0.1", port))
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError:
        reservation.close()
        return False
    _reservations.append(reservation)
    return True


def free_address() -> str:
    """A port below those of outgoing connections, so that a restarted broker gets it again."""
    while True:
        port = random.choice(PORTS)
        if _reserve(port):
            return f"127.0.0.1:{port}"


def free_port_prefix(endings: Collection[int]) -> int:
    """Three digits that give a free port with each of these endings of two digits."""
    while True:
        prefix = random.choice(PORTS) // 100
        if all(_reserve(prefix * 100 + ending) for ending in endings):
            return prefix


def connect(address: str) -> socket.socket:
    host, port = address.split(":")
    return socket.create_connection((host, int(port)))


def allow_many_connections() -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def wait_for[T](what: str, condition: Callable[[], T | None]) -> T:
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {TIMEOUT_S} s in vain for {what}"
        time.sleep(0.1)
    return value


def run(*command: object, stdin: str = "", timeout_s: int = TIMEOUT_S) -> str:
    """Runs a command that must succeed, and returns its stdout."""
    words = [str(word) for word in command]
    done = subprocess.run(
        words,
        input=stdin,
        stdout=subprocess.PIPE,
        text=True,
        env=ENVIRONMENT,
        timeout=timeout_s,
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(words)} failed:\n{done.stdout[-4000:]}"
    return done.stdout


def attempt(*command: object) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail."""
    words = [str(word) for word in command]
    return subprocess.run(
        words, capture_output=True, text=True, env=ENVIRONMENT, timeout=TIMEOUT_S, check=False
    )


class Process:
    """A background process that appends stdout and stderr to a log. Leaving `with` kills it."""

    def __init__(self, log: Path, *command: object) -> None:
        self._log = log
        with log.open("ab") as file:
            self._log_start = file.tell()
            self._child = subprocess.Popen(
                [str(word) for word in command],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                env=ENVIRONMENT,
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.kill()
        if failure:
            print(f"The end of {self._log}:\n{self.output()[-3000:]}")

    @property
    def pid(self) -> int:
        return self._child.pid

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def memory_kib(self) -> int:
        return self._status_kib("RssAnon")

    def cap_memory(self, headroom_bytes: int) -> None:
        """Makes allocations fail beyond this much more, even those that are never touched."""
        cap = (self._status_kib("VmData") << 10) + headroom_bytes
        resource.prlimit(self.pid, resource.RLIMIT_DATA, (cap, cap))

    def _status_kib(self, field: str) -> int:
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.findall(rf"{field}:\s*(\d+)", status)[0])

    def listening_ports(self) -> set[int]:
        """Its TCP ports on IPv4."""
        files = {file.resolve().name for file in Path(f"/proc/{self.pid}/fd").iterdir()}
        rows = map(str.split, Path(f"/proc/{self.pid}/net/tcp").read_text().splitlines())
        own = [row for row in rows if row[3] == TCP_LISTEN and f"socket:[{row[9]}]" in files]
        return {int(row[1].split(":")[1], 16) for row in own}

    def output(self) -> str:
        return self._log.read_bytes()[self._log_start :].decode(errors="replace")

    def is_running(self) -> bool:
        return self._child.poll() is None

    def assert_running(self) -> None:
        assert self.is_running(), f"{self._log} has ended:\n{self.output()[-3000:]}"

    def wait_for_output(self, text: str) -> None:
        def printed() -> bool:
            # The text may be its last words.
            if not self.is_running() and text not in self.output():
                self.assert_running()
            return text in self.output()

        wait_for(f"{text!r} in {self._log}", printed)

    def wait(self) -> int:
        """Waits until it ends by itself, and returns its exit status."""
        return self._child.wait(TIMEOUT_S)

    def stop(self) -> None:
        """Sends SIGTERM and waits for the end."""
        self._child.terminate()
        self._child.wait(TIMEOUT_S)

    def kill(self) -> None:
        """Sends SIGKILL and waits for the end."""
        self._child.kill()
        self._child.wait()
