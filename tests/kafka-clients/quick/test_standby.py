"""A standby cluster from the first copy to the failback, as its page in the manual has it."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.brokers import Highwater, binary
from harness.processes import Process, attempt, run, wait_for
from harness.rdkafka import Client, values


class Site:
    """A cluster with logins, and a profile for its administrator, who has the site's name."""

    def __init__(self, folder: Path, name: str) -> None:
        self.name, self.folder, home = name, folder, folder / name
        home.mkdir()
        self.cluster = Highwater(home, settings={"auth.methods": "scram"})

    @contextmanager
    def running(self) -> Iterator[Site]:
        with self.cluster:
            self.create_administrator()
            login = ("--user", self.name, "--password-file", self.password(self.name)[1])
            address = ("--brokers", self.cluster.grpc)
            run(*self.program(), "profile", "create", self.name, *address, *login)
            yield self

    def create_administrator(self) -> None:
        password, data = self.password(self.name), self.folder / self.name / "data-1"
        run(*self.program(), "--local", data, "user", "create", self.name, "--admin", *password)

    def program(self) -> list[object]:
        return ["env", f"XDG_CONFIG_HOME={self.folder}", binary("highwater")]

    def password(self, text: str) -> tuple[str, Path]:
        """The option that gives a user a password of which `text` is a part."""
        path = self.folder / f"password-{text}"
        path.touch(0o600)
        path.write_text(f"a long password: {text}")
        return "--new-password-file", path

    def command(self, arguments: str) -> list[object]:
        return [*self.program(), "--profile", self.name, *arguments.split()]

    def cli(self, arguments: str, *more: object, stdin: str = "") -> str:
        return run(*self.command(arguments), *more, stdin=stdin)

    def json(self, arguments: str) -> Any:
        return json.loads(self.cli(f"{arguments} --format json"))

    def records(self, options: str = "-o start") -> list[str]:
        return self.cli(f"consume orders -e {options}").split()

    def topics(self) -> list[str]:
        return [topic["topic"] for topic in self.json("topic list")]

    def access(self) -> list[Any]:
        users = [user["name"] for user in self.json("user list") if user["name"] != self.name]
        return [users, self.json("rules"), self.json("quota list")]


def test_fail_over_and_back(tmp_path: Path) -> None:
    with Site(tmp_path, "east").running() as east, Site(tmp_path, "west").running() as west:
        east.cli("topic create orders")
        east.cli("produce orders", stdin="a\nb\n")
        for user in ("ada", "bob"):
            east.cli(f"user create {user}", *east.password(user))
            east.cli(f"grant {user} read topic orders")
        east.cli("quota set ada --produce 1MiB/s")
        follow = west.command("import --from profile:east --regex .* --follow --access -i 100ms")
        with Process(tmp_path / "import.log", *follow) as follower:
            follower.wait_for_output("lag 0")
            east.cli("user delete bob --yes")
            _, rules, quotas = east.access()
            wait_for("the deletion", lambda: west.access() == [["ada", "east"], rules, quotas])
            login = ("--user", "ada", "--password-file", west.password("ada")[1])
            assert west.cli("consume orders -o start -e", *login).split() == ["a", "b"]

            east.cluster.kill(1)
            (ending,) = west.json("import --finish --regex .*")
            own_from = ending["target_offset"]
            assert (ending["source_offset"], ending["missing"]) == (2, None)
            assert follower.wait() == 0

        west.cli("produce orders", stdin="c\nd\n")
        assert west.records("-g billing -o start -n 3") == ["a", "b", "c"]
        east.cluster.start(1)
        east.cli("produce orders", stdin="stranded\n")
        west.cli("user delete ada --yes")
        before = west.access()
        east.cli("topic create later")
        for restarted in ([*follow, "--prune"], [word for word in follow if word != "--access"]):
            assert attempt(*restarted).returncode == 1
        assert (west.access(), "later" in west.topics()) == (before, False)
        (ending,) = east.json("import --from profile:west orders --finish")
        end = own_from + 2
        assert (ending["source_offset"], ending["target_offset"]) == (end, end)
        assert ending["missing"] == 0
        assert east.records() == ["a", "b", "stranded", "c", "d"]
        assert east.records("-g billing") == ["stranded", "c", "d"]

        east.cli("produce orders", stdin="e\n")
        west.cli("import --from profile:east orders")
        assert west.records() == ["a", "b", "c", "d", "e"]


def test_a_source_that_is_rebuilt_empty_removes_nothing(tmp_path: Path) -> None:
    with Site(tmp_path, "east").running() as east, Site(tmp_path, "west").running() as west:
        east.cli("topic create orders")
        east.cli("grant ada read topic orders")
        follow = west.command("import --from profile:east --regex .* --follow --access -i 100ms")
        with Process(tmp_path / "import.log", *follow) as follower:
            wait_for("the rule", lambda: west.json("rules") == east.json("rules"))
            before = west.access()
            east.cluster.kill(1)
            shutil.rmtree(tmp_path / "east" / "data-1")
            east.cluster.start(1)
            east.create_administrator()
            east.cli("topic create canary")
            east.cli("produce canary", stdin="a\n")
            follower.wait_for_output("is another cluster")
        for _ in range(2):
            refused = attempt(*follow, "--prune")
            assert refused.returncode == 1
            assert "does not follow this source" in refused.stderr
        assert west.access()[1:] == before[1:]
        assert "canary" not in west.topics()


def test_the_wrong_direction_changes_nothing_however_often_it_is_run(tmp_path: Path) -> None:
    with Site(tmp_path, "east").running() as east, Site(tmp_path, "west").running() as west:
        east.cli("topic create orders")
        east.cli("produce orders", stdin="a\n")
        west.cli("import --from profile:east orders --access")
        west.cli("topic create probe")
        west.cli("produce probe", stdin="b\n")
        east.cli("grant recent read topic orders")
        before = east.access()
        wrong = east.command("import --from profile:west --regex .* --follow --access --prune")
        assert [attempt(*wrong).returncode for _ in range(2)] == [1, 1]
        assert (east.access(), east.topics()) == (before, ["orders"])


def test_rules_and_quotas_come_over_kafkas_protocol(tmp_path: Path) -> None:
    for name in ("from", "to"):
        (tmp_path / name).mkdir()
    with Highwater(tmp_path / "from") as source, Highwater(tmp_path / "to") as target:
        source.cli("topic create orders")
        source.cli("grant ada read,write topic orders-*")
        source.cli("grant bob read group * --deny --host 10.0.0.0/8")
        source.cli("quota set --client-id app --consume 1MiB/s")
        target.cli("grant eve read topic orders")
        command = f"import --from kafka://{source.bootstrap} orders --access"
        target.cli(f"{command} --prune --dry-run")
        assert [rule["principal"] for rule in target.cli_json("rules")] == ["User:eve"]
        target.cli(f"{command} --merge")
        assert len(target.cli_json("rules")) == len(source.cli_json("rules")) + 1
        target.cli(f"{command} --prune")
        for listing in ("rules", "quota list"):
            assert target.cli_json(listing) == source.cli_json(listing)


def test_access_that_a_finished_topic_holds_back_is_reported(tmp_path: Path) -> None:
    with Site(tmp_path, "east").running() as east, Site(tmp_path, "west").running() as west:
        for topic in ("early", "late"):
            east.cli(f"topic create {topic}")
            east.cli(f"produce {topic}", stdin="a\n")
        copy = "import --from profile:east --regex .* --access -i 100ms"
        with Process(tmp_path / "import.log", *west.command(f"{copy} --follow")) as follower:
            follower.wait_for_output("copied 2 records")
            west.cli("import --from profile:east early --finish")
            follower.wait_for_output("that of others goes on")
        refused = attempt(*west.command(f"{copy} --finish"))
        assert (refused.returncode, "that of others goes on" in refused.stderr) == (1, True)
        for is_late in (False, True):
            done = attempt(*west.command("import --from profile:east late --access --finish"))
            assert (done.returncode, "were not copied" in done.stderr) == (0, is_late)


def test_a_revocation_is_copied_although_a_quota_is_refused(tmp_path: Path) -> None:
    with Site(tmp_path, "west").running() as west, Highwater(tmp_path) as source:
        source.cli("topic create orders")
        source.cli("grant eve read topic orders")
        source.cli("quota set eve --produce 1MiB/s")
        west.cli("user create mover", *west.password("mover"))
        west.cli("grant mover all topic *")
        west.cli("grant mover alter,describe-configs cluster")
        copy = f"import --from kafka://{source.bootstrap} orders --follow --access -i 100ms"
        login = ("--user", "mover", "--password-file", west.password("mover")[1])
        with Process(tmp_path / "import.log", *west.command(copy), *login) as follower:
            follower.wait_for_output("quota of")
            assert len(west.json("rules eve")) == 1
            source.cli("revoke eve read topic orders")
            wait_for("the revocation", lambda: west.json("rules eve") == [])


def test_a_kafka_client_writes_to_a_standby_only_after_its_promotion(tmp_path: Path) -> None:
    for name in ("from", "to"):
        (tmp_path / name).mkdir()
    with Highwater(tmp_path / "from") as source, Highwater(tmp_path / "to") as target:
        source.cli("topic create orders")
        source.cli("produce orders", "copied\n")
        target.cli(f"import --from kafka://{source.bootstrap} orders")
        client = Client(target.bootstrap)
        (report,) = client.send("orders", [{"value": "early"}], {"enable.idempotence": False})
        assert "INVALID_RECORD" in str(report.error())
        target.cli("import --finish orders")
        client.produce("orders", ["own"])
        assert values(client.read("orders")) == ["copied", "own"]


def test_an_export_is_finished_after_a_producer_has_switched_early(tmp_path: Path) -> None:
    with Site(tmp_path, "east").running() as east, Highwater(tmp_path) as other:
        east.cli("topic create orders")
        east.cli("produce orders", stdin="copied\n")
        export = f"export --to kafka://{other.bootstrap} orders"
        east.cli(export)
        other.cli("produce orders", "early\n")
        assert "--target-only" in attempt(*east.command(f"{export} --finish")).stderr
        east.cli(f"{export} --finish --target-only")
        east.cli(f"import --from kafka://{other.bootstrap} orders")
        assert east.records() == ["copied", "early"]
