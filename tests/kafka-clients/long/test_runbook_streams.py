"""Plays the runbook's procedure for streams apps, with the example that counts words."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp

from harness.brokers import Highwater, binary
from harness.damage import damage, repair
from harness.processes import Process, wait_for
from harness.runbook import Procedure


@contextmanager
def word_count(broker: Highwater, folder: Path) -> Iterator[Process]:
    """The example, without the state that an earlier instance has left on disk."""
    variables = [f"HIGHWATER_BROKERS={broker.grpc}", f"XDG_CACHE_HOME={mkdtemp(dir=folder)}"]
    with Process(folder / "app.log", "env", *variables, binary("examples/word_count")) as app:
        yield app


def count_a_word(broker: Highwater, folder: Path, expected: int) -> None:
    with word_count(broker, folder) as app:
        broker.cli("produce lines", "word\n")

        def is_counted() -> bool:
            app.assert_running()
            return str(expected) in broker.attempt("consume word-counts -e").stdout.split()

        wait_for("the count", is_counted)
        app.stop()


def test_each_remedy_of_the_runbook_lets_a_halted_app_continue(tmp_path: Path) -> None:
    broker = Highwater(tmp_path)
    data, halted, savepoint = tmp_path / "data-1", tmp_path / "halted", tmp_path / "savepoint"
    with broker:
        broker.cli("topic create lines")
        count_a_word(broker, tmp_path, 1)
        broker.cli(f"app savepoint word-count {savepoint}")
        broker.cli("produce word-counts --key other --compression none", "doomed" * 1000 + "\n")
        broker.stop(1)
    damage(tmp_path, b"doomed")
    repair(tmp_path)
    data.rename(halted)

    with Procedure("Streams apps", broker, app="word-count", file=savepoint) as page:
        for remedy in (2, 3, 4):
            shutil.copytree(halted, data)
            with broker:
                page.watch(1, "may have lost records")
                page.run(remedy)
                count_a_word(broker, tmp_path, 2)
            shutil.rmtree(data)
