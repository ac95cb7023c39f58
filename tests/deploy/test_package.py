"""What deploy/package makes. dpkg installs into a temporary root, and the tests play systemd."""

import re
import shutil
from pathlib import Path

import pytest

from deploy.programs import MODEST, ROOT, TOOLS, cli, env, sample, shell, variables
from harness.brokers import binary
from harness.processes import Process, attempt, free_address, run

UNIT = "lib/systemd/system/highwater-broker.service"


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("packages")
    run(ROOT / "deploy" / "package", folder, timeout_s=500)
    return folder


def only(folder: Path, pattern: str) -> Path:
    (file,) = folder.glob(pattern)
    return file


class Machine:
    """A root folder that holds nothing but the package."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.config = root / "etc/highwater/broker.toml"
        self.data = root / "var/lib/highwater"
        for folder in ("etc", "var/lib/dpkg"):
            (root / folder).mkdir(parents=True)

    def dpkg(self, *arguments: object) -> str:
        # The root lacks the packages that this one depends on, and a shell for its scripts.
        forced = "--force-script-chrootless --force-depends --force-bad-path --force-confold"
        where = [f"--root={self.root}", f"--log={self.root / 'dpkg.log'}"]
        return run("fakeroot", "dpkg", *where, *forced.split(), *arguments)

    def unit(self, key: str) -> str:
        (value,) = re.findall(rf"^{key}=(.*)$", (self.root / "usr" / UNIT).read_text(), re.M)
        return str(value)

    def command(self, key: str) -> list[str]:
        words = self.unit(key).split()
        return [f"{self.root}{word}" if word.startswith("/") else word for word in words]

    def start(self) -> Process:
        assert self.data == self.root / "var/lib" / self.unit("StateDirectory")
        self.data.mkdir(0o700, exist_ok=True)
        assert 'data_dir = "/var/lib/highwater"' in self.config.read_text()
        environment = env(variables({**MODEST, "data_dir": self.data}))
        run(*environment, *self.command("ExecStartPre"))
        return Process(self.root / "broker.log", *environment, *self.command("ExecStart"))


def next_version(package: Path, folder: Path) -> Path:
    """The same programs with a higher version, and another default configuration."""
    tree, newer = folder / "tree", folder / "newer.deb"
    run("dpkg-deb", "--raw-extract", package, tree)
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^(Version: .*)$", r"\1+1", control.read_text()))
    with (tree / "etc/highwater/broker.toml").open("a") as config:
        config.write("# A newer default.\n")
    run("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, newer)
    shutil.rmtree(tree)
    return newer


def test_the_sums_cover_every_file(packages: Path) -> None:
    checked = run("env", "-C", packages, "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS")
    files = {file.name for file in packages.iterdir()} - {"SHA256SUMS"}
    assert set(checked.splitlines()) == {f"{name}: OK" for name in files}
    assert len(files) == 3


def test_helm_reads_the_archive_of_the_chart(packages: Path) -> None:
    version = cli("--version").split()[1]
    values = "--set=image.repository=registry.test/highwater,insecure=true"
    objects = run(TOOLS / "helm", "template", only(packages, "*.tgz"), values)
    assert f"registry.test/highwater:{version}" in objects


def test_the_tarball_works_where_it_is_unpacked(packages: Path, tmp_path: Path) -> None:
    prefix = tmp_path / "usr/local"
    prefix.mkdir(parents=True)
    unpack, _tell_systemd, configure = sample("tar -xf").splitlines()
    shell(packages, re.sub(r" (/usr/local|/etc)", rf" {tmp_path}\1", f"{unpack}\n{configure}"))
    (program,) = re.findall(r"(?m)^ExecStart=/(\S+)", (prefix / UNIT).read_text())
    run(tmp_path / program, "config", "check", "--config", tmp_path / "etc/highwater/broker.toml")

    share = prefix / "share"
    for file in ("man/man1/highwater-topic-create.1.gz", "doc/highwater/copyright"):
        assert (share / file).stat().st_size > 0
    for file in ("grafana/highwater.json", "prometheus/alerts.yml"):
        assert (share / "highwater" / file).read_bytes() == (ROOT / "deploy" / file).read_bytes()

    bash = share / "bash-completion/completions/highwater"
    for script in (bash, only(share, "zsh/*/*"), only(share, "fish/*/*")):
        assert "/highwater" not in script.read_text(), "it names the place of the build"
    tab = """PATH=$1:$PATH; source "$2"; COMP_LINE='highwater clu' COMP_POINT=13 COMP_CWORD=1
        COMP_WORDS=(highwater clu); _highwater highwater clu; echo "${COMPREPLY[@]}" """
    assert run("bash", "-c", tab, "bash", prefix / "bin", bash) == "cluster\n"


@pytest.mark.parametrize("command", ["", "fork", "config print"])
def test_the_brokers_pages_say_what_its_help_says(
    packages: Path, tmp_path: Path, command: str
) -> None:
    name = "-".join(["highwater-broker", *command.split()])
    archive = only(packages, "*.tar.gz")
    run("tar", "-xf", archive, "-C", tmp_path, "--wildcards", f"*/man1/{name}.1.gz")
    man = ["env", "LC_ALL=C", "man", "--warnings", "--no-hyphenation", "--local-file"]
    page = attempt(*man, only(tmp_path, "**/*.1.gz"))
    assert (page.returncode, page.stderr) == (0, "")
    shown = "".join(page.stdout.split())
    for line in run(binary("highwater-broker"), *command.split(), "--help").splitlines():
        assert "".join(re.sub(r"^[A-Z][a-z]+:", "", line).split()) in shown, line


def test_the_data_outlives_upgrade_removal_and_purge(packages: Path, tmp_path: Path) -> None:
    package, machine = only(packages, "*.deb"), Machine(tmp_path / "root")
    machine.dpkg("--install", package)
    user = rf"(?m)^{machine.unit('User')}:x:\d{{3}}:.*:/var/lib/highwater:.*/nologin$"
    assert re.search(user, (machine.root / "etc/passwd").read_text())
    assert not (machine.root / "etc/systemd").exists(), "the service is enabled unasked"

    edited = re.sub(r"127\.0\.0\.1:741\d", lambda _: free_address(), machine.config.read_text())
    machine.config.write_text(edited)
    address = re.findall(r'\[server.client\]\naddress = "(.*)"', edited)[0]
    highwater = [machine.root / "usr/bin/highwater", f"--brokers={address}"]

    def assert_served() -> None:
        with machine.start() as broker:
            broker.wait_for_output(f"ready {address}")
            assert run(*highwater, "consume", "orders", "-e") == "one\ntwo\n"
            broker.stop()

    with machine.start() as broker:
        broker.wait_for_output(f"ready {address}")
        run(*highwater, "topic", "create", "orders")
        run(*highwater, "produce", "orders", stdin="one\n")
        assert "systemctl restart" in machine.dpkg("--install", next_version(package, tmp_path))
        run(*highwater, "produce", "orders", stdin="two\n")
        broker.stop()
        assert broker.wait() == 0
    assert machine.config.read_text() == edited
    assert_served()

    machine.dpkg("--remove", "highwater")
    assert not (machine.root / "usr").exists()
    assert machine.config.read_text() == edited
    assert "are kept" in machine.dpkg("--purge", "highwater")
    assert not machine.config.parent.exists()
    assert re.search(user, (machine.root / "etc/passwd").read_text())

    machine.dpkg("--install", package)
    machine.config.write_text(edited)
    assert_served()


def test_systemd_understands_the_unit(tmp_path: Path) -> None:
    source, unit = ROOT / "deploy/systemd", tmp_path / "highwater-broker.service"
    text = (source / unit.name).read_text()
    unit.write_text(
        text.replace("/usr/local/bin/highwater-broker", str(binary("highwater-broker")))
    )
    (tmp_path / f"{unit.name}.d").mkdir()
    shutil.copy(source / "secure.conf", tmp_path / f"{unit.name}.d")
    (tmp_path / f"{unit.name}.d/override.conf").write_text(sample("ReadWritePaths"))
    done = attempt("systemd-analyze", "verify", unit)
    assert (done.returncode, done.stderr) == (0, "")

    seconds = {key: int(value) for key, value in re.findall(r"(?m)^(\w+)=(\d+)s?$", text)}
    assert seconds["StartLimitBurst"] * seconds["RestartSec"] < seconds["StartLimitIntervalSec"]


def system_calls(name: str) -> set[str]:
    """The calls that a name in SystemCallFilter stands for."""
    if not name.startswith("@"):
        return {name}
    _, *lines = run("systemd-analyze", "syscall-filter", name).splitlines()
    members = [line.strip() for line in lines if line.strip() and "#" not in line]
    return {call for member in members for call in system_calls(member)}


def test_the_unit_allows_the_brokers_less_usual_system_calls() -> None:
    allowed: set[str] = set()
    unit = (ROOT / "deploy/systemd/highwater-broker.service").read_text()
    for denies, names in re.findall(r"(?m)^SystemCallFilter=(~?)(.*)$", unit):
        calls = {call for name in names.split() for call in system_calls(name)}
        allowed = allowed - calls if denies else allowed | calls
    needed = "mincore madvise fadvise64 fallocate sync_file_range sendfile fstatfs timerfd_create"
    assert set(needed.split()) <= allowed
    assert "mount" not in allowed


def test_a_folder_without_programs_is_refused(tmp_path: Path) -> None:
    done = attempt("env", f"BINARIES={tmp_path}", ROOT / "deploy/package", tmp_path / "packages")
    assert done.returncode == 1
    assert "has no program highwater" in done.stderr
    assert not (tmp_path / "packages").exists()
