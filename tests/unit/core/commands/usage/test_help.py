"""`tradetui --help` is short, and `tradetui help` reaches everything that it leaves out."""

from __future__ import annotations

import re
from functools import partial

import pytest

from core.commands.usage.setting_groups import grouped_settings
from core.runtime.settings import Settings
from tests.support.command_line import said
from tui.cli.commands import GROUPS, build_parser


@pytest.fixture
def tradetui(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    return partial(said, capsys, monkeypatch)


def test_the_overview_fits_a_screen_and_explains_each_word_that_it_lists(tradetui):
    code, out, _ = tradetui("--help")
    assert code == 0
    assert len(out.splitlines()) <= 30
    assert max(map(len, out.splitlines())) <= 80
    rows = [line for line in out.splitlines() if line.startswith(" ")]
    assert all(re.fullmatch(r"  \S+( \S+)?  +\S.+", row) for row in rows)
    assert "help commands" in out


def test_every_command_is_listed_with_what_it_does(tradetui):
    code, out, _ = tradetui("help", "commands")
    assert code == 0
    assert max(map(len, out.splitlines())) <= 80
    assert re.findall(r"^  (\w+)  +\S+ \S+", out, re.M) == [name for names in GROUPS.values() for name in names]


def test_every_help_names_all_flags_of_its_command(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    whole = build_parser()
    commands = next(action.choices for action in whole._actions if action.dest == "command")
    for parser in commands.values():
        assert set(parser._option_string_actions) <= set(parser.format_help().replace(",", " ").split()), parser.prog


@pytest.mark.parametrize("words", [(), ("run",), ("monitor",), ("profile",), ("bench", "quic")])
def test_the_help_command_prints_what_the_flag_prints(words, tradetui):
    assert tradetui("help", *words) == tradetui(*words, "--help")


def test_a_mistyped_topic_gets_a_suggestion(tradetui):
    assert tradetui("help", "verfy") == (2, "", "tradetui: there is no command 'verfy'; did you mean verify?\n")


def test_every_setting_is_explained_under_a_heading(tradetui):
    code, out, _ = tradetui("help", "settings")
    assert code == 0
    assert set(Settings.model_fields) <= {word.lstrip("-").replace("-", "_") for word in out.split()}
    assert out.index("Market data:") < out.index("--data ") < out.index("Strategy:")
    assert sorted(name for names in grouped_settings().values() for name in names) == sorted(Settings.model_fields)
    assert "Other" not in grouped_settings(), "give the new setting a heading in core/commands/usage/setting_groups.py"


@pytest.mark.parametrize("command", ["run", "monitor", "backtest"])
def test_a_command_explains_its_settings_flags_by_topic(command, tradetui):
    _, out, _ = tradetui(command, "--help")
    settings = out.partition("\nsettings:\n")[2]
    assert settings.index("market data:") < settings.index("  --data ") < settings.index("risk limits:")
    assert not re.search(r"^  --[\w-]+\s+--", settings, re.M), "a flag has no explanation"
