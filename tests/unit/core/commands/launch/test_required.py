"""The settings that a new session must state."""

import re
import tomllib

import pytest

from core.commands.launch.required import check_required
from core.session.settings import ConfigError, load_settings
from tui.cli.commands import main

MARKET = {"market": "binance:BTCUSDT"}
LOCAL = MARKET | {"venue_address": "ws://127.0.0.1:9"}
REMOTE = MARKET | {"venue_address": "wss://venue.invalid/ws"}
WORDS = {"strategy": "built-in", "capital": "all", "on_alert": "none"}


def lines_to_add(**values) -> dict[str, object]:
    try:
        check_required(load_settings(**values))
    except ConfigError as error:
        return tomllib.loads(str(error).partition("\n")[2])
    return {}


@pytest.mark.parametrize(
    ("values", "missing"),
    [
        ({"strategy": "mine.py"}, ""),
        (LOCAL, ""),
        (MARKET | {"strategy": "mine.py"}, "step"),
        (LOCAL | {"strategy": "mine.py"}, "step"),
        (LOCAL | {"strategy": "mine.py", "step": "1s"}, ""),
        (REMOTE, "strategy step capital on_alert"),
        (REMOTE | WORDS, ""),
        (REMOTE | WORDS | {"capital": 0}, ""),
        (REMOTE | WORDS | {"strategy": "", "on_alert": ""}, "strategy step on_alert"),
    ],
)
def test_one_refusal_names_all_lines_to_add(values, missing):
    lines = lines_to_add(**values)
    assert list(lines) == missing.split()
    assert not lines_to_add(**values | lines)


def test_the_words_mean_the_defaults_in_a_file_and_in_a_variable(tmp_path, monkeypatch):
    defaults = load_settings(**REMOTE).all_values()
    file = tmp_path / "real.toml"
    file.write_text('strategy = "built-in"\non_alert = "none"\n', encoding="utf-8")
    monkeypatch.setenv("TRADETUI_CAPITAL", "all")
    settings = load_settings(file, **REMOTE)
    check_required(settings)
    assert settings.all_values() == defaults


@pytest.mark.parametrize("command", ["run --cycles 1", "init", "experiment b", "doctor", "doctor --venue", "sweep"])
def test_each_command_refuses_before_it_connects(command, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    lines = 'market = "binance:BTCUSDT"\nmarket_address = "http://127.0.0.1:9"\nstrategy = "mine.py"\n'
    if command == "sweep":
        lines = f"[factors]\nnodes = [4, 5]\n[settings]\n{lines}"
    (tmp_path / "file.toml").write_text(lines, encoding="utf-8")
    flags = ["file.toml"] if command == "sweep" else ["--config", "file.toml"]
    monkeypatch.setattr("sys.argv", ["tradetui", *command.split(), *flags])
    with pytest.raises(SystemExit, match="2"):
        main()
    assert re.search(r'^  step = "1h"', capsys.readouterr().err, re.MULTILINE)
    assert not list(tmp_path.rglob("session.toml"))
