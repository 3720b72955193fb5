from __future__ import annotations

import sys

import pytest

from core.commands.profile import plan_of, result_notes
from core.model.tries import TryResult
from core.observe.program.totals import Summary
from core.session.settings import ConfigError
from tui.cli.commands import build_parser

PARSER = build_parser()


def plan(*words):
    return plan_of(PARSER.parse_args(["profile", *words]))


def test_everything_after_the_separator_belongs_to_the_program():
    command = (sys.executable, "bot.py", "--cycle", "3", "--", "--json", "-h")
    made = plan("--cycle", "bot:Bot.step()", "--try", "a:f=b.c:g", "--", *command)
    assert (made.command, made.cycle, made.tries) == (command, "bot:Bot.step", (("a:f", "b.c:g"),))
    assert made.label == "bot.py"


@pytest.mark.parametrize(
    ("words", "expected"),
    [((), 0), (("--json", "out.json"), 0), (("--try-calls", "9"), 9)],
)
def test_the_program_waits_for_its_first_calls_only_on_request(words, expected, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    made = plan("--try", "a:f=b:f", *words, "--", "true")
    assert made.probe_config().try_calls == expected


def test_recipes_apply_unless_the_user_names_cycle_or_stages():
    assert "backtrader.strategy:Strategy._oncepost" in plan("--", "true").probe_config().cycles
    config = plan("--cycle", "bot:step", "--span", "bot:f", "--", "true").probe_config()
    assert (config.cycles, config.spans, config.overrides, config.find) == (("bot:step",), ("bot:f",), (), False)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "needs a command"),
        (("--pid", "0"), "at least 1"),
        (("--pid", "0", "--", "true"), "cannot be used with a command"),
        (("--pid", "0", "--try", "a:f=b:f"), "cannot be used with --try"),
        (("--cycle", "bot.step", "--", "true"), "expected MODULE:FUNCTION"),
        (("--span", "bot:", "--", "true"), "expected MODULE:FUNCTION"),
        (("--try", "bot:f", "--", "true"), "expected OLD=NEW"),
        ((*(f"--try=a:f{k}=b:f" for k in range(5)), "--", "true"), "at most 4 times"),
        (("--tolerance", "1e-9", "--", "true"), "only be used with --try"),
        (("--try", "a:f=b:f", "--tolerance", "nan", "--", "true"), "must be a finite number"),
        (("--try-calls", "9", "--", "true"), "--try-calls can only be used with --try"),
        (("--try", "a:f=b:f", "--try-calls", "-1", "--", "true"), "must be 0 or more"),
        (("--cycles", "0", "--", "true"), "at least 1"),
        (("--", "no-such-bot"), "command not found"),
        (("--", "bot.py"), "try `-- python bot.py`"),
        (("--", sys.executable, "-uI", "bot.py"), "started with -I"),
        (("--", "./isolated"), "first line starts Python with -E"),
    ],
)
def test_bad_arguments_are_refused_before_anything_starts(words, message, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bot.py").touch()
    (tmp_path / "isolated").write_text(f"#!{sys.executable} -E\n", encoding="utf-8")
    (tmp_path / "isolated").chmod(0o700)
    with pytest.raises(ConfigError, match=message):
        plan(*words)


def test_the_json_result_names_a_late_stage_and_what_a_try_left_out():
    tried = TryResult("a:f", "b:f", not_compared=(("it opens a socket", 2),), notes=(("globals differ", 1),))
    assert result_notes(Summary(1, 0.0, {}, late_cycle=7), [tried]) == [
        "the stages last changed in cycle 7, so some were timed for only a part of the run",
        "a:f: 2 calls not compared: it opens a socket",
        "a:f: 1 call: globals differ",
    ]
    assert result_notes(Summary(1, 0.0, {}), []) == []
