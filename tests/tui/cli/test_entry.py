"""The script `tradetui` imports only what a command needs, and starts a supervisor only where one is needed."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys

import pytest

from core.commands.launch import early_supervisor
from core.commands.usage.overview import COMMANDS, overview
from core.session.store import Session, stop_session
from tests.support.paths import REPOSITORY
from tests.support.processes.diarist import complete_diaries, write_diarist
from tests.support.processes.hash_seed import hash_of
from tests.support.state.own_strategy import write_strategy
from tests.support.tui.terminal import Terminal
from tui import entry
from tui.cli import commands

IMPORTED = """
import atexit, sys
from tui.entry import main
atexit.register(lambda: print("\\n", *sys.modules))
atexit.register = lambda function, *arguments: function
main()
"""


@pytest.mark.parametrize(
    ("words", "unwanted"),
    [
        pytest.param("--help", "pydantic rich asyncio numpy", marks=pytest.mark.slow),
        pytest.param("help commands", "textual numpy aioquic duckdb", marks=pytest.mark.slow),
        pytest.param("sessions", "textual numba aiohttp", marks=pytest.mark.slow),
        pytest.param(
            "backtest --strategy docs/examples/moving_averages.py --from 2022-01-01",
            "textual aioquic aiohttp websockets uvloop pyinstrument cryptography.x509 "
            "core.node core.orders.gateway core.observe.client core.observe.recorder",
            marks=pytest.mark.slow,
        ),
        pytest.param("run --cycles 1", "textual numba aiohttp", marks=pytest.mark.swarm),
    ],
)
def test_a_command_does_not_import_what_it_does_not_need(words, unwanted):
    command = [sys.executable, "-c", IMPORTED, *words.split()]
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, encoding="utf-8", check=True)
    imported = set(done.stdout.splitlines()[-1].split())
    assert "tui" in imported
    assert imported & set(unwanted.split()) == set()


FIRST_FRAME = """
import gc, sys
from tui.entry import main

def report(frame, event, argument):
    if frame.f_code.co_qualname == "PanelScreen.draw":
        sys.settrace(None)
        with open("first_frame.txt", "w", encoding="utf-8") as file:
            print(gc.isenabled(), *sys.modules, file=file)
        frame.f_locals["self"].app.exit(True)

sys.settrace(report)
main()
"""


@pytest.mark.swarm
def test_the_monitor_draws_its_first_frame_without_the_code_of_the_members(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    command = [sys.executable, "-c", FIRST_FRAME, "--session", str(tmp_path / "session"), "--pace", "1/s"]
    try:
        with Terminal(command) as terminal:
            assert terminal.wait(120) == 0, terminal.text()
    finally:
        asyncio.run(stop_session(Session(tmp_path / "session")))
    collects_garbage, *imported = (tmp_path / "first_frame.txt").read_text(encoding="utf-8").split()
    unwanted = (
        "numba llvmlite aiohttp websockets ccxt pyinstrument feedparser textual_serve "
        "core.node core.orders.gateway.process core.exchanges.local.process"
        " core.observe.recorder.process core.commands.backtest core.lab.bench"
    )
    assert "textual" in imported
    assert set(imported) & set(unwanted.split()) == set()
    assert collects_garbage == "True"


@pytest.mark.slow
@pytest.mark.parametrize("flags", ["", "--grid bars=1/2 --processes 2"], ids=["alone", "search"])
@pytest.mark.ci_cases("alone")
def test_a_backtest_and_its_workers_shut_down_normally(tmp_path, monkeypatch, flags):
    strategy = write_diarist(tmp_path, monkeypatch)
    command = [sys.executable, "-m", "tui.entry", "backtest", f"--strategy={strategy}", "--from=2022-01-01"]
    done = subprocess.run([*command, *flags.split()], cwd=REPOSITORY, capture_output=True, encoding="utf-8", check=True)
    assert len(complete_diaries(tmp_path)) >= (2 if flags else 1)
    assert "leaked" not in done.stderr


def test_the_overview_and_the_help_of_the_monitor_name_exactly_the_flags_of_the_parser():
    named = {word for word in overview().split() if word.startswith("-")}
    parser = commands.build_parser()
    assert named | set(parser._children()["monitor"]._option_string_actions) == set(parser._option_string_actions)


@pytest.mark.slow
def test_each_command_has_the_same_arguments_when_it_is_parsed_alone():
    def help_of(parser, name):
        (subcommands,) = parser._commands()
        return subcommands.choices[name].format_help()

    whole = commands.build_parser()
    for name in COMMANDS:
        assert help_of(commands._parser_of(commands._needed([name])), name) == help_of(whole, name)


def test_an_abbreviation_that_is_unique_in_its_command_is_accepted():
    parser = commands._parser_of(["join"])
    assert parser.parse_args(["join", "-", "--venue", "k"]) == parser.parse_args(["join", "-", "--venue-keys", "k"])


@pytest.mark.parametrize(
    ("words", "is_running", "expected"),
    [
        ("", False, [(None, False)]),
        ("", True, []),
        ("--strategy a.py --watch", True, [(None, False)]),
        ("--session=a tour", True, [("a", False)]),
        ("run --cycles 1 --session a", True, [("a", True)]),
        ("run --help", False, []),
        ("--version", False, []),
        ("attach", False, []),
        ("--config a.toml backtest", False, []),
        ("help run", False, []),
    ],
)
def test_a_supervisor_is_started_early_only_for_a_new_swarm(monkeypatch, words, is_running, expected):
    launched = []
    monkeypatch.setattr(early_supervisor, "launch", lambda session, owned: launched.append((session, owned)))
    monkeypatch.setattr(early_supervisor, "may_be_running", lambda: is_running)
    monkeypatch.setattr(commands, "main", lambda: None)
    monkeypatch.setattr("atexit.register", lambda *arguments: None)
    monkeypatch.setattr("gc.set_threshold", lambda *thresholds: None)
    monkeypatch.setattr("os.environ", os.environ.copy())
    monkeypatch.setattr(sys, "argv", ["tradetui", *words.split()])
    entry.main()
    assert launched == expected


ON_WINDOWS = """
import sys
sys.modules.update(dict.fromkeys(["fcntl", "termios", "resource", "pwd", "grp", "uvloop"]))
import tui.entry
from tui.script import main
sys.platform = "win32"  # after the imports, or the standard library would look for Windows' own modules
main()
"""


@pytest.mark.slow
@pytest.mark.parametrize("words", ["", "--version", "--help", "kill"])
def test_on_windows_every_command_prints_one_sentence(words: str) -> None:
    command = [sys.executable, "-c", ON_WINDOWS, *words.split()]
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, check=False, encoding="utf-8")
    assert (done.returncode, done.stdout) == (1, "")
    (sentence,) = done.stderr.splitlines()
    assert "install WSL 2" in sentence


@pytest.mark.slow
@pytest.mark.parametrize(("chosen", "used"), [("", "0"), ("7", "7")])
@pytest.mark.ci_cases("-0")
def test_a_backtest_has_a_fixed_hash_seed(tmp_path, chosen, used):
    strategy = write_strategy(tmp_path, "def signals(self, market):\n    raise ValueError(hash('BTC'))\n")
    command = [sys.executable, "-m", "tui.entry", "backtest", f"--strategy={strategy}"]
    environment = os.environ | {"PYTHONHASHSEED": chosen}
    done = subprocess.run(command, cwd=REPOSITORY, env=environment, capture_output=True, encoding="utf-8", check=False)
    assert hash_of("BTC", seed=used) in done.stderr
