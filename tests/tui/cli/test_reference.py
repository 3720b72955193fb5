"""The generated pages say what the code says, no more and no less."""

from __future__ import annotations

from core.runtime.settings import Settings
from tests.support.paths import REPOSITORY
from tui.cli.commands import build_parser
from tui.cli.reference import monitor_page, reference

DOCS = REPOSITORY / "docs"


def test_the_pages_are_what_the_code_says():
    again = "python -m tui.cli.reference docs/commands.md docs/monitor.md"
    assert (DOCS / "commands.md").read_text(encoding="utf-8") == reference(), again
    assert (DOCS / "monitor.md").read_text(encoding="utf-8") == monitor_page(), again


def test_every_command_and_setting_is_in_it():
    text = reference()
    commands = next(action.choices for action in build_parser()._actions if action.dest == "command")
    assert all(f"## tradetui {name}\n" in text for name in commands)
    rows = text.partition("## Settings")[2].splitlines()[6:]
    assert [row.split(" | ")[0] for row in rows] == [f"| `{name}`" for name in Settings.model_fields]
    assert "%%" not in text
    assert "/root" not in text and "/home" not in text  # noqa: PT018
