"""Blocks of the guides that no worked example covers: requirements, and excerpts of output.

long/test_guides_installation.py installs the requirements.
"""

import re
import shlex
import tomllib
from importlib.metadata import version
from pathlib import Path

from packaging.requirements import Requirement

from harness.brokers import Highwater, binary
from harness.pages import DOCS, sample
from harness.processes import Process, run, wait_for

ROOT = DOCS.parent


def shapes(text: str) -> list[str]:
    """The lines without their layout, and with N for each number."""
    return [re.sub(r"\d+", "N", " ".join(line.split())) for line in text.splitlines()]


def test_the_tested_packages_meet_the_requirements_of_the_python_guide() -> None:
    pip, install, *requirements = shlex.split(sample("build/python.md", "pip install"))
    assert (pip, install) == ("pip", "install")
    assert requirements
    for requirement in map(Requirement, requirements):
        assert version(requirement.name) in requirement.specifier, requirement


def test_the_paths_in_the_rust_manifests_lead_to_their_crates() -> None:
    blocks = [sample("build/programs.md", it) for it in ("[dependencies]", "[dev-dependencies]")]
    manifest = tomllib.loads("".join(blocks))
    crates = manifest["dependencies"] | manifest["dev-dependencies"]
    crates |= manifest["patch"]["crates-io"]
    paths = {name: Path(crate["path"]) for name, crate in crates.items() if "path" in crate}
    assert paths
    for name, path in paths.items():
        file = ROOT / path.relative_to("../highwater") / "Cargo.toml"
        assert tomllib.loads(file.read_text())["package"]["name"] == name


def test_an_unfinished_upgrade_shows_its_feature_level(tmp_path: Path) -> None:
    shown = sample("run/upgrade.md", "FEATURE LEVEL")
    (level,) = re.findall(r"FEATURE LEVEL +(\d+)", shown)
    (data := tmp_path / "data-1").mkdir()
    archive = ROOT / f"tests/tests/released/data/feature-level-{level}-stopped.tar.gz"
    run("tar", "-xzf", archive, "-C", data)
    with Highwater(tmp_path) as broker:
        assert shown in broker.cli("cluster info")


def test_the_slow_log_has_the_columns_shown_and_lists_a_silent_broker(tmp_path: Path) -> None:
    """The other entries of the sample need a slow disk."""
    command = sample("run/monitor.md", "cluster slowlog").removeprefix("highwater ")
    header, *_, silent = shapes(sample("run/monitor.md", "STARTED"))
    with Highwater(tmp_path, 3, {"cluster.missed_heartbeats": 5}) as cluster:
        cluster.cli("cluster health --wait")
        cluster.kill(3)

        def is_listed() -> bool:
            printed = cluster.attempt(command).stdout
            print(printed)
            return {header, silent} <= set(shapes(printed))

        wait_for("the silent broker", is_listed)


def test_a_follower_reports_its_progress_in_the_form_shown(tmp_path: Path) -> None:
    (shown,) = shapes(sample("run/import-export.md", "s behind"))
    for name in ("source", "target"):
        (tmp_path / name).mkdir()
    with Highwater(tmp_path / "source") as source, Highwater(tmp_path / "target") as target:
        source.cli("topic create payments")
        source.cli("produce payments", "1\n2\n")
        for group in ("billing", "audit"):
            source.cli(f"group seek {group} --to start --topics payments")
        follow = f"import --from kafka://{source.bootstrap} payments --follow -i 100ms"
        command = [binary("highwater"), "--brokers", target.grpc, *follow.split()]
        with Process(tmp_path / "import.log", *command) as follower:
            wait_for(shown, lambda: shown in shapes(follower.output()))
