"""The generated pages say what the code says, no more and no less."""

from __future__ import annotations

from core.commands.settings_flags import SETTINGS_FLAGS, flags_of
from core.session.settings import RETIRED_SETTINGS, Settings
from tests.reference.pages import bench_page, monitor_page, reference
from tests.support.paths import REPOSITORY
from tui.cli.commands import build_parser

DOCS = REPOSITORY / "docs" / "reference"


def test_the_pages_are_what_the_code_says():
    again = "run `make docs`"
    assert (DOCS / "commands.md").read_text(encoding="utf-8") == reference(), again
    assert (DOCS / "monitor.md").read_text(encoding="utf-8") == monitor_page(), again
    assert (DOCS.parent / "internals" / "bench-commands.md").read_text(encoding="utf-8") == bench_page(), again


def test_every_command_and_setting_is_in_it():
    text = reference()
    commands = next(action.choices for action in build_parser()._actions if action.dest == "command")
    assert all(f"## tradetui {name}\n" in text for name in commands)
    rows = text.partition("## Settings")[2].splitlines()[6:]
    assert [row.split(" | ")[0] for row in rows] == [
        f"| `{name}`" for name in Settings.model_fields if name not in RETIRED_SETTINGS
    ]
    assert "--fast-path" not in text
    assert "%%" not in text
    assert "/root" not in text and "/home" not in text  # noqa: PT018


def test_every_table_row_is_on_one_line():
    for block in (reference() + "\n" + bench_page()).split("\n\n"):
        if block.startswith("|"):
            assert [row for row in block.splitlines() if not (row.startswith("|") and row.endswith("|"))] == []


def test_the_settings_flags_are_listed_once_and_linked_from_the_commands_that_take_them():
    text = reference()
    sections = {section.partition("\n")[0]: section for section in text.split("\n## ")}
    for name in set(SETTINGS_FLAGS) - {"fast_path"}:
        assert all(f"`{flag}`" in sections["Flags for settings"] for flag in flags_of(name))
    assert text.count("`--venue-keys`") == 1  # `join` has a flag of its own, `--venue-keys FILE`
    assert {title for title, section in sections.items() if "(#flags-for-settings)" in section} == {
        "tradetui",
        "tradetui monitor",
        "tradetui tour",
        "tradetui tune",
        "tradetui run",
        "tradetui init",
        "tradetui backtest",
        "tradetui experiment",
        "tradetui doctor",
    }
    assert "only these [flags" in sections["tradetui backtest"]
    assert "--nodes" not in sections["tradetui backtest"]
    assert "`--fee-bps` or `--venue-fee-bps`" in sections["tradetui backtest"]


def test_a_common_flag_is_described_once_and_named_under_its_commands():
    text = reference()
    sections = {section.partition("\n")[0]: section for section in text.split("\n## ")}
    row = "| `--json FILE` | also write the result to this file as JSON |"
    assert [title for title, section in sections.items() if row in section] == ["Common flags"]
    assert "| `--json FILE` | see [common flags](#common-flags) |" in sections["tradetui compare"]


def test_the_benchmarks_have_a_page_of_their_own():
    commands = next(action.choices for action in build_parser()._actions if action.dest == "command")
    benchmarks = next(action.choices for action in commands["bench"]._actions if isinstance(action.choices, dict))
    sections = {section.partition("\n")[0]: section for section in bench_page().split("\n## ")[1:]}
    assert list(sections) == [f"tradetui bench {name}" for name in benchmarks]
    assert "## tradetui bench " not in reference()
    assert "(../reference/commands.md#common-flags)" in sections["tradetui bench toggles"]


def test_no_empty_default_is_printed():
    assert "(default: ``)" not in reference()


def test_the_session_flag_is_listed_only_where_there_is_no_session_argument():
    sections = {section.partition("\n")[0]: section for section in reference().split("\n## ")}
    assert "`--session SESSION`" in sections["# Commands and settings"]
    assert "`--session SESSION`" in sections["tradetui limits"]
    assert [title for title, text in sections.items() if "| `[SESSION]`" in text and "| `--session" in text] == []
