"""Runs the blocks of the guides that download libraries.

Cargo only resolves here, because compiling would upset the tests beside it. tests/outside/run
compiles the same blocks.
"""

import json
import shlex
import sys
from pathlib import Path
from typing import Any

from harness.client_guides import install, install_in_new_venv, play
from harness.java import JVM_FLAGS
from harness.pages import DOCS, sample

ROOT = DOCS.parent.resolve()
PACKAGE = '[package]\nname = "app"\nedition = "2024"\n'


def test_the_python_guide_needs_only_what_it_installs(tmp_path: Path) -> None:
    command = sample("build/python.md", "pip install")
    programs = install_in_new_venv(sys.executable, command, tmp_path)
    # Beside the virtual environment, in which pytest would find other tests.
    (project := tmp_path / "project").mkdir()
    assert (programs / "pytest").exists()
    preparation = f"source {programs}/activate; export PYTHONUNBUFFERED=1"
    play((DOCS / "build/python.md").read_text(), project, preparation)


def test_the_java_guide_needs_only_what_maven_copies(tmp_path: Path) -> None:
    (tmp_path / "pom.xml").write_text(sample("build/java.md", "<project>"))
    install(sample("build/java.md", "mvn "), tmp_path)
    preparation = f"shopt -s expand_aliases; alias java='java {' '.join(JVM_FLAGS)}'"
    play((DOCS / "build/java.md").read_text(), tmp_path, preparation)


def resolve(folder: Path, *tables: str) -> dict[str, Any]:
    """The packages, by name, of a project beside the checkout that has these tables of the page."""
    (folder / "highwater").symlink_to(ROOT)
    (folder / "app/src").mkdir(parents=True)
    (folder / "app/src/lib.rs").touch()
    blocks = [sample("build/programs.md", table) for table in tables]
    (folder / "app/Cargo.toml").write_text("\n".join([PACKAGE, *blocks]))
    command = "cargo metadata --quiet --format-version 1 --filter-platform host-tuple"
    packages = json.loads(install(command, folder / "app"))["packages"]
    return {package["name"]: package for package in packages}


def test_the_manifest_for_the_client_resolves_without_the_broker(tmp_path: Path) -> None:
    packages = resolve(tmp_path, "[dependencies]")
    assert {"highwater-client", "tokio"} <= set(packages)
    assert not {"highwater-broker", "protobuf-build"} & set(packages)


def test_the_manifest_for_tests_resolves_and_its_patch_applies(tmp_path: Path) -> None:
    packages = resolve(tmp_path, "[dependencies]", "[dev-dependencies]")
    assert "highwater-broker" in packages
    patch = Path(packages["protobuf-build"]["manifest_path"])
    assert patch.resolve() == ROOT / "patches/protobuf-build/Cargo.toml"


def test_the_named_crates_can_be_packaged_together(tmp_path: Path) -> None:
    """Cargo refuses a crate if one of its dependencies is neither named nor published."""
    command = sample("build/programs.md", "cargo package").strip()
    install(f"{command} --quiet --locked --allow-dirty --no-verify --target-dir {tmp_path}", ROOT)
    assert len(list(tmp_path.glob("package/*.crate"))) == command.count(" -p ")


def test_the_quick_start_names_the_programs_and_their_folder() -> None:
    build, export = sample("start/quick-start.md", "cargo build").splitlines()
    command = "env -u CARGO_TARGET_DIR cargo metadata --no-deps --format-version 1"
    workspace = json.loads(install(command, ROOT))
    programs = [
        target["name"]
        for package in workspace["packages"]
        if package["id"] in workspace["workspace_default_members"]
        for target in package["targets"]
        if target["kind"] == ["bin"]
    ]
    named = shlex.split(build.removeprefix("cargo build --release"))
    assert set(named[::2]) == {"--bin"}
    assert set(named[1::2]) <= set(programs)
    folder, _ = install(f"{export}; echo $PATH", ROOT).split(":", 1)
    assert Path(folder) == Path(workspace["target_directory"], "release")
