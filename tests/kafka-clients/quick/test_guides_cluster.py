"""The guides whose examples need more than three brokers."""

from pathlib import Path

from harness.pages import DOCS, Ports, Terminal, steps
from harness.processes import free_port_prefix


class MorePorts(Ports):
    """Also has free ports for a fourth broker, and for a second cluster of three."""

    def __init__(self) -> None:
        super().__init__()
        endings = [tens + broker for tens in range(10, 70, 10) for broker in (1, 2, 3, 4)]
        self._addresses["127.0.0.1:75"] = f"127.0.0.1:{free_port_prefix(endings)}"


class TerminalWithMorePorts(Terminal):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self._ports = MorePorts()


def play(text: str, folder: Path) -> None:
    played = list(steps(text))
    assert len(played) > 10, "the search for commands is broken"
    with TerminalWithMorePorts(folder) as terminal:
        for step in played:
            terminal.play(step)
        assert terminal.enter("jobs -r; ls") == "screen\n"


def test_a_fourth_broker_is_added_filled_and_taken_out(tmp_path: Path) -> None:
    play((DOCS / "run" / "change-cluster.md").read_text(), tmp_path)


def test_copied_directories_run_beside_their_original(tmp_path: Path) -> None:
    _, section = (DOCS / "run" / "backup.md").read_text().split("\n## Copy the data directories\n")
    play(section, tmp_path)
