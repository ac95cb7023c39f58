"""A PostgreSQL server whose changes can be captured."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.processes import Process, free_address, run


@dataclass
class Database:
    programs: Path
    port: str

    def sql(self, statement: str) -> str:
        """The rows of the result."""
        address = f"postgresql://postgres@127.0.0.1:{self.port}/postgres"
        return run(self.programs / "psql", "-XqAt", address, "-c", statement)


@contextmanager
def postgres(folder: Path) -> Iterator[Database]:
    """Runs a server that logs to `folder`. Skips the test if there is none."""
    found = shutil.which("initdb") or max(
        Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=""
    )
    if not found:
        pytest.skip("PostgreSQL is not installed")
    database = Database(Path(found).resolve().parent, free_address().split(":")[1])
    # It refuses to run as root, and another user cannot enter `folder`.
    with tempfile.TemporaryDirectory() as data:
        user = ["env", "-C", data]
        if os.geteuid() == 0:
            shutil.chown(data, "nobody")
            user += ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        run(*user, found, "-D", data, "-U", "postgres", "--auth=trust", "--no-sync")
        options = ["-D", data, "-k", data, "-h", "127.0.0.1", "-p", database.port]
        command = [*user, database.programs / "postgres", *options, "--wal_level=logical"]
        with Process(folder / "postgres.log", *command) as server:
            server.wait_for_output("ready to accept connections")
            yield database
            server.stop()
