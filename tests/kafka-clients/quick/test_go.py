"""Sarama, franz-go and kafka-go. The tests themselves are in go/."""

import re

import pytest

from harness.processes import INSTALLED, SOURCES, require, run

TESTS = [
    name
    for file in sorted((SOURCES / "go").glob("*_test.go"))
    for name in re.findall(r"func (Test\w+)\(t ", file.read_text())
]


@pytest.mark.parametrize("name", TESTS)
def test_go(bootstrap: str, name: str) -> None:
    require("go")
    output = run(
        INSTALLED / "go-clients", "-test.v", f"-test.run=^{name}$", "-bootstrap", bootstrap
    )
    assert f"--- PASS: {name} " in output
