"""`tradetui --help` is short, and `tradetui help` reaches everything that it leaves out."""

from __future__ import annotations

import re
import shlex
from functools import partial

import pytest

from core.commands.usage.setting_groups import grouped_settings
from core.session.settings import RETIRED_SETTINGS, Settings
from tests.support.command_line import said
from tests.support.paths import REPOSITORY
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
    code, out, _ = tradetui("help", "commands", "--all")
    assert code == 0
    assert max(map(len, out.splitlines())) <= 80
    assert re.findall(r"^  (\w+)  +\S+ \S+", out, re.M) == [name for names in GROUPS.values() for name in names]


def test_the_emergency_commands_form_one_group_and_internal_ones_wait_for_a_request(tradetui):
    out = tradetui("help", "commands")[1]
    emergency = out.partition("in an emergency:\n")[2].partition("\n\n")[0]
    assert re.findall(r"^  (\w+)", emergency, re.M) == ["kill", "reduce", "flatten", "resume", "resolve", "limits"]
    assert not {"node", "gateway", "sim", "bench"} & set(re.findall(r"^  (\w+)", out, re.M))
    assert "`tradetui help commands --all`" in out


def test_the_settings_for_faults_and_tuning_wait_for_a_request(tradetui):
    out = tradetui("help", "settings")[1]
    listed = set(re.findall(r"^  ([\w-]+)", out, re.M))
    assert "--starting-cash" in listed
    assert not {"--link", "election_timeout_ms"} & listed
    assert "`tradetui help settings --all`" in out


@pytest.fixture(scope="module")
def whole():
    return build_parser()


def commands_of(parser):
    for child in parser._children().values():
        yield child
        yield from commands_of(child)


def test_every_help_names_its_flags_or_points_to_the_settings_that_do(whole, tradetui):
    settings = tradetui("help", "settings", "--all")[1]
    for parser in commands_of(whole):
        text = parser.format_help()
        if "`tradetui help settings`" in " ".join(text.split()):
            text += settings
        flags = set(parser._option_string_actions) - {"--fast-path"}  # retired
        assert flags <= set(re.findall(r"-[\w-]+", text)), parser.prog


def test_every_help_begins_with_what_the_command_does_and_an_example(whole, tradetui):
    names = ("reference/commands.md", "internals/bench-commands.md")
    page = "".join((REPOSITORY / "docs" / name).read_text(encoding="utf-8") for name in names)
    listed = " ".join(tradetui("help", "--all")[1].lower().split())
    for parser in commands_of(whole):
        summary, example, usage, *_ = parser.format_help().split("\n\n")
        summary = " ".join(summary.split())
        assert example == f"example:\n  {parser.epilog}"
        assert usage.startswith(f"usage: {parser.prog} ")
        assert f"## {parser.prog}\n\n{summary}\n\nExample: `{parser.epilog}`" in page
        if parser in whole._children().values():
            assert f"{parser.prog.removeprefix('tradetui ')} {summary[:-1].lower()}" in listed


def test_every_example_is_a_valid_use_of_its_command(whole):
    for parser in commands_of(whole):
        assert parser.epilog.startswith(parser.prog)
        assert len(parser.epilog) <= 78, "the example is not wrapped, and must fit a line"
        assert callable(whole.parse_args(shlex.split(parser.epilog)[1:]).run)


@pytest.mark.parametrize("command", ["kill", "stop"])
def test_a_command_that_ends_trading_says_that_positions_stay_open(command, tradetui):
    summary = tradetui("help", command)[1].partition("\n\n")[0]
    assert "positions stay open" in " ".join(summary.split())


@pytest.mark.parametrize("words", [(), ("run",), ("monitor",), ("profile",), ("bench", "toggles")])
def test_the_help_command_prints_what_the_flag_prints(words, tradetui):
    assert tradetui("help", *words) == tradetui(*words, "--help")


def test_a_mistyped_topic_gets_a_suggestion(tradetui):
    assert tradetui("help", "verfy") == (2, "", "tradetui: there is no command 'verfy'; did you mean verify?\n")


def test_every_setting_is_explained_under_a_heading(tradetui):
    code, out, _ = tradetui("help", "settings", "--all")
    assert code == 0
    offered = set(Settings.model_fields) - set(RETIRED_SETTINGS)
    assert offered <= {word.lstrip("-").replace("-", "_") for word in out.split()}
    assert out.index("Market data:") < out.index("--data ") < out.index("Strategy:")
    listed = [name for names in grouped_settings().values() for name in names]
    assert sorted([*listed, *RETIRED_SETTINGS]) == sorted(Settings.model_fields)
    assert "Other" not in grouped_settings(), "give the new setting a heading in core/commands/usage/setting_groups.py"


@pytest.mark.parametrize("command", ["run --cycles 1", "tour", "tune", "experiment b"])
def test_settings_are_left_out_of_the_help_but_accepted(command, whole, tradetui):
    _, out, _ = tradetui("help", command.split()[0])
    assert len(out.splitlines()) <= 40
    assert "--venue-keys" not in out
    assert whole.parse_args([*command.split(), "--venue-keys", "keys.toml"]).venue_keys == "keys.toml"


def test_a_command_that_takes_only_some_settings_names_them(tradetui):
    _, out, _ = tradetui("help", "backtest")
    assert "--starting-cash" in out
    assert "--toggles" not in out
