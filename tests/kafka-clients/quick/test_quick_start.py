"""Plays docs/start/quick-start.md, and compares the output with the page."""

from pathlib import Path

from harness.pages import DOCS, Terminal, matches, steps
from harness.processes import require

PAGE = DOCS / "start" / "quick-start.md"


def test_the_quick_start_prints_what_it_shows_and_leaves_nothing(tmp_path: Path) -> None:
    require("kcat")
    require("curl")
    played = list(steps(PAGE.read_text()))
    assert len(played) > 20, "the search for commands is broken"
    with Terminal(tmp_path) as terminal:
        for step in played:
            terminal.play(step)
        assert terminal.enter("jobs -r; ls") == "screen\n"


def test_other_output_does_not_pass() -> None:
    shown = "TOPIC  END  SIZE\n...\nvisits 260  5.86 KiB\n"
    assert matches(shown, "TOPIC END SIZE\nother 1 9 B\nvisits 260 6 KiB\n")
    assert not matches(shown, "TOPIC END SIZE\nother 1 9 B\nvisits 259 6 KiB\n")
    assert not matches("", "error: no such topic\n")
