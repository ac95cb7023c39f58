"""The tools that `run` installs, and what the tests ask of any broker."""

import json
import os
import random
import ssl
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from harness import pages
from harness.brokers import SMALL_FILES, binary
from harness.processes import TIMEOUT_S, run

ROOT = Path(__file__).parents[2]
TOOLS = ROOT / "target" / "deploy-tools" / "bin"
PLAIN, SECURE = "docker-compose.yml", "docker-compose.secure.yml"
# Small files, and no elections on a busy machine.
MODEST = {**SMALL_FILES, "cluster.missed_heartbeats": 20, "cluster.stall_timeout_ms": 60_000}


def sample(part: str) -> str:
    """The only block of docs/run/deploy.md that contains this text."""
    return pages.sample("run/deploy.md", part)


def shell(folder: Path, script: str) -> str:
    """Runs a script that must succeed, with the programs under test on its path."""
    path = f"PATH={binary('highwater').parent}:{os.environ['PATH']}"
    return run("env", "-C", folder, path, "bash", "-eo", "pipefail", "-c", script)


def variables(settings: dict[str, Any]) -> dict[str, str]:
    return {f"HIGHWATER_{key.replace('.', '_').upper()}": str(v) for key, v in settings.items()}


def env(environment: dict[str, str]) -> list[str]:
    """What to put before a command to give it these variables."""
    return ["env", *(f"{name}={value}" for name, value in environment.items())]


def cli(*arguments: object, stdin: str = "") -> str:
    return run(binary("highwater"), *arguments, stdin=stdin)


def cli_json(*arguments: object) -> Any:
    return json.loads(cli(*arguments, "--format=json"))


def loopback_network() -> str:
    """Three bytes of addresses on loopback, for brokers that all listen at the same ports."""
    return f"127.{random.randint(1, 254)}.{random.randint(1, 254)}"


def http_status(address: str, path: str, tls: bool = False, host: str = "") -> int | None:
    """None if nothing answers. Like a kubelet, it shows no certificate and verifies none."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = (
        HTTPSConnection(address, timeout=TIMEOUT_S, context=context)
        if tls
        else HTTPConnection(address, timeout=TIMEOUT_S)
    )
    try:
        connection.request("GET", path, headers={"Host": host or address})
        return connection.getresponse().status
    except OSError:
        return None
    finally:
        connection.close()
