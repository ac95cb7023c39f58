"""franz-go's own tests of share groups, against three brokers."""

from pathlib import Path

import pytest

from harness.brokers import Highwater
from harness.processes import INSTALLED, require, run
from harness.rdkafka import Client

TIMEOUT_S = 900


@pytest.mark.timeout(2 * TIMEOUT_S)
@pytest.mark.parametrize("suffix", ["", "AckOnClose", "ETL", "OffsetsAdmin"])
def test_share_group(tmp_path: Path, suffix: str) -> None:
    require("go")
    name = f"TestShareGroup{suffix}"
    with Highwater(tmp_path, 3) as cluster:
        Client(cluster.bootstrap).wait_for_brokers(3)
        variables = [f"KGO_SEEDS={cluster.bootstrap}", "KGO_TEST_RF=3", "KGO_TEST_RECORDS=50000"]
        command = [INSTALLED / "franz-go-tests", "-test.v", f"-test.run=^{name}$"]
        output = run("env", *variables, *command, timeout_s=TIMEOUT_S)
    # They skip, and thereby succeed, where a broker lacks the newest versions.
    assert f"--- PASS: {name} " in output, output[-2000:]
