"""Plays the guides for Kafka clients, with the programs that they show."""

import re
import sys
from pathlib import Path

from harness.client_guides import play
from harness.java import JVM_FLAGS
from harness.pages import DOCS
from harness.processes import INSTALLED, require


def test_coming_from_kafka(tmp_path: Path) -> None:
    require("kcat")
    play((DOCS / "start/kafka.md").read_text(), tmp_path)


def test_python(tmp_path: Path) -> None:
    # The screen is a file, for which Python would buffer its output.
    environment = f"export PATH={Path(sys.executable).parent}:$PATH PYTHONUNBUFFERED=1"
    play((DOCS / "build/python.md").read_text(), tmp_path, environment)


def test_java(tmp_path: Path) -> None:
    require("javac", "mvn")
    page = (DOCS / "build/java.md").read_text()
    (tmp_path / "lib").mkdir()
    dependency = r"<dependency>.*?<artifactId>(.*?)<.*?<version>(.*?)<"
    for artifact, version in re.findall(dependency, page, re.DOTALL):
        jar = INSTALLED / f"kafka/jars/{artifact}-{version}.jar"
        assert jar.exists(), f"the page names {jar.name}, but the tests use another version"
        (tmp_path / "lib" / jar.name).symlink_to(jar)
    play(page, tmp_path, f"shopt -s expand_aliases; alias java='java {' '.join(JVM_FLAGS)}'")
