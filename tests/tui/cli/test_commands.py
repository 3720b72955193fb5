"""The command line as people expect it: results apart from remarks, typos named, help for everything."""

from __future__ import annotations

import argparse
import os
import pkgutil
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from rich.console import Console
from rich.table import Table
from rich.text import Text

import tui.cli.commands
from core.commands import keys
from core.commands.research.risk import market_of
from core.commands.session_argument import named_session, newest_session, running_session, session_directory
from core.commands.usage.completion import SHELLS, script
from core.session.process.consoles import ResultsConsole, print_error, remarks
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from net.identity import ROLES
from tests.support.command_line import said
from tests.support.paths import REPOSITORY
from tests.support.sessions.running import session_that_runs
from tui.cli.commands import GROUPS, build_parser

COMMAND = [sys.executable, "-m", "tui.cli.commands"]


def parsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from parsers(child)


def test_every_argument_and_command_has_its_help() -> None:
    every = list(parsers(build_parser()))
    assert len(every) > 30
    assert [(p.prog, action.dest) for p in every for action in p._actions if not action.help] == [
        (p.prog, action.dest) for p in every for action in p._actions if isinstance(action, argparse._SubParsersAction)
    ][1:]
    listed = [name for names in GROUPS.values() for name in names]
    known = next(action.choices for action in build_parser()._actions if action.dest == "command")
    assert sorted(listed) == sorted(known or ())


@pytest.mark.slow
def test_help_shows_commands_in_groups_and_loads_nothing_large() -> None:
    heavy = ("numba", "duckdb", "textual", "numpy", "aioquic", "cryptography")
    program = (
        "import sys, atexit\n"
        f"atexit.register(lambda: print([name for name in {heavy} if name in sys.modules], file=sys.stderr))\n"
        "sys.argv = ['tradetui', 'help', 'commands', '--all']\n"
        "from tui.cli.commands import main\n"
        "main()\n"
    )
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, encoding="utf-8")
    assert (ran.returncode, ran.stderr) == (0, "[]\n")
    places = [ran.stdout.index(f"\n{heading}:") for heading in GROUPS]
    assert places == sorted(places)
    assert places[2] < ran.stdout.index("\n  verify ") < places[3]


@pytest.mark.parametrize(
    ("words", "answer"),
    [
        (("verfy",), "tradetui: there is no command 'verfy'; did you mean verify?"),
        (("run", "--cycels", "3"), "tradetui run: there is no --cycels; did you mean --cycles?"),
        (("bench", "cals"), "tradetui bench: there is no subject 'cals'; did you mean calls?"),
        (("keys", "roster", "f", "--role=nod"), "argument --role: there is no 'nod'; did you mean node?"),
        (
            ("members", "xyz"),
            "there is no action 'xyz'; there are show, add, remove; see `tradetui members --help`",
        ),
        (("run",), "recorded prices repeat without end; add --cycles N, or trade a live --market"),
    ],
)
def test_a_typo_is_answered_in_a_line(
    words: tuple[str, ...], answer: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    code, out, err = said(capsys, monkeypatch, *words)
    assert (code, out, err.count("\n")) == (2, "", 1)
    assert answer in err


@pytest.mark.parametrize(("flag", "value"), [("--nodes", "3"), ("--data", "nowhere"), ("--pace", "x")])
def test_bad_settings_are_refused_before_anything_starts(
    flag: str, value: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    code, _, err = said(capsys, monkeypatch, "run", "--cycles", "5", flag, value)
    assert code == 2
    assert flag.strip("-") in err
    assert not (tmp_path / "sessions").exists()


def test_what_is_piped_is_plain_text_with_a_line_for_each_row(capsys: pytest.CaptureFixture[str]) -> None:
    table = Table("name", "value", title="both", caption="a note")
    table.add_row(Text("first", "bold red"), "12,345.5")
    table.add_row("of two\nlines " + "x" * 200, "1, 2")
    console = ResultsConsole()
    console.print(table)
    console.print("a sentence " * 20, style="bold")
    remarks(console).print("a remark " * 20)
    captured = capsys.readouterr()
    rows = ["both", "name\tvalue", "first\t12345.5", f"of two lines {'x' * 200}\t1, 2", "a note"]
    assert captured.out.splitlines() == [*rows, "a sentence " * 20]
    assert captured.err == "a remark " * 20 + "\n"
    other = Console(quiet=True)
    assert remarks(other) is other, "whoever gives one console gets everything there"


@pytest.mark.parametrize("on_terminal", [False, True])
def test_text_from_outside_is_shown_as_it_is(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], on_terminal: bool
) -> None:
    """Symbols, titles and messages of others: neither markup nor emoji, and nothing that a terminal obeys."""
    monkeypatch.setenv("COLUMNS", "200")
    console = ResultsConsole()
    foreign = "ES[/b] [red] :bug: \x1b]0;title\x07\x9b2J\rends"
    shown = "ES[/b] [red] :bug: ]0;title2Jends"
    table = Table(foreign, title=foreign, caption=foreign)
    table.add_row(foreign)
    with monkeypatch.context() as patched:
        patched.setattr(ResultsConsole, "is_terminal", on_terminal)
        with console.capture() as captured:
            console.print(table)
            console.print(f"{foreign}\nnext line", style="bold")
            print_error(foreign, console)
    text = captured.get()
    assert text.count(shown) == 5, "title, heading, cell, caption and sentence"
    assert capsys.readouterr().err == f"tradetui: {shown}\n"
    assert not set(text) & {chr(code) for code in (*range(9), *range(11, 27), *range(28, 32), *range(127, 160))}
    assert "\x1b]" not in text
    assert "next line" in text
    plain = Console(width=200)
    with plain.capture() as captured:
        print_error("ES[/b] [red]", plain)
    assert captured.get() == "tradetui: ES[/b] [red]\n", "on the console of whoever calls it, too"


def test_what_a_process_writes_to_its_log_is_plain() -> None:
    program = (
        "import sys; from core.model.text.plain_text import write_plain_errors as plain; plain(); plain();"
        "print('a\\x1b[2Jb', file=sys.stderr); raise ValueError('c\\x1b]0;d\\x07')"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.stderr.startswith("a[2Jb\n")
    assert done.stderr.endswith("ValueError: c]0;d\n")


@pytest.mark.slow
def test_a_reader_that_leaves_ends_the_command_quietly() -> None:
    program = "from tui.cli.commands import ResultsConsole\nc = ResultsConsole()\nwhile True: c.print('x' * 1000)"
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as writer:
        assert writer.stdout is not None
        assert writer.stderr is not None
        writer.stdout.readline()
        writer.stdout.close()
        assert (writer.wait(60), writer.stderr.read()) == (141, b"")


@pytest.mark.slow
def test_the_monitor_wants_a_terminal_before_it_starts_a_swarm(tmp_path: Path) -> None:
    environment = os.environ | {"TRADETUI_HOME": str(tmp_path)}
    for words in ((), ("monitor",), ("attach",), ("replay",)):
        ran = subprocess.run(
            [*COMMAND, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment
        )
        assert (ran.returncode, ran.stdout) == (2, "")
        assert ran.stderr == ("tradetui: the monitor needs a terminal; `tradetui run` trades without one\n")
    assert list(tmp_path.iterdir()) == []


@pytest.fixture
def sessions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Session]:
    """Two that have ended, the older one first."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    root = tmp_path / "sessions"
    return [create_session(load_settings(), root / name) for name in ("20261218-231801-123", "20261219-080000-9")]


@pytest.mark.slow
def test_a_session_is_named_by_directory_or_name_as_a_word_or_a_flag(
    sessions: list[Session], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    older, newer = sessions
    name, parser = older.directory.name, build_parser()
    for text in (name, str(older.directory)):
        assert session_directory(text) == older.directory
        for command in ("stop", "verify", "pnl", "report", "watch", "kill", "serve", "replay", "otlp"):
            for words in ([command, text], [command, "--session", text]):
                assert parser.parse_args(words).session == older.directory, words
    assert parser.parse_args(["export", "out"]).session is None
    assert parser.parse_args(["risk", name]).session == older.directory
    assert market_of(older) == ("us-stocks", older.settings().data_reading)
    assert (parser.parse_args(["members"]).action, parser.parse_args(["members"]).session) == (None, None)
    assert parser.parse_args(["export", name, "out"]).session == older.directory
    assert said(capsys, monkeypatch, "stop", name) == (0, f"{name}: was not running\n", "")
    for words in (("limits", name), ("members", "show", name), ("attach", "--read-only", name)):
        monkeypatch.setattr(tui.cli.commands, "must_have_terminal", lambda: None)
        code, out, err = said(capsys, monkeypatch, *words)
        assert (code, out) == (2, "")
        assert f"{name} is not running" in err
    with pytest.raises(SessionError, match=f"there is no session 20261218-231801-12; did you mean {name}"):
        named_session(Path("20261218-231801-12"))
    assert newest_session(None, ResultsConsole()) == newer
    assert capsys.readouterr().err == f"session {newer.directory.name}\n"


@pytest.mark.slow
def test_without_a_name_it_is_the_session_that_runs(sessions: list[Session], monkeypatch: pytest.MonkeyPatch) -> None:
    older, _ = sessions
    session_that_runs(older.directory, monkeypatch)
    assert newest_session(None, Console(quiet=True)) == older


@pytest.mark.parametrize("shell", SHELLS)
def test_completion_knows_commands_flags_and_sessions(shell: str) -> None:
    text = script(build_parser(), shell)
    assert all(word in text for word in ("verify", "replicates", "_tradetui_sessions" if shell != "bash" else "ls "))


@pytest.mark.slow
def test_bash_completes_what_the_script_says(sessions: list[Session], tmp_path: Path) -> None:
    file = tmp_path / "completion"
    file.write_text(script(build_parser(), "bash"), encoding="utf-8")
    ask = 'source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _shtab_tradetui; echo "${COMPREPLY[*]}"'
    for words, found in (
        (("ve",), "venue verify"),
        (("verify", "--j"), "--json"),
        (("verify", "20261219"), sessions[1].directory.name),
        (("members", "a"), "add"),
    ):
        ran = subprocess.run(
            ["bash", "-c", ask, "bash", str(file), "tradetui", *words], capture_output=True, text=True, cwd=tmp_path
        )
        assert ran.stdout.strip() == found, ran.stderr


def test_roles_are_those_of_a_roster() -> None:
    assert keys.ROLES == ROLES


@pytest.mark.slow
def test_an_experiment_takes_its_session_as_a_word_too(
    sessions: list[Session], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[tuple[Path | None, list[str]]] = []

    async def note(settings: object, session: Session | None, keys: list[str], *_: object) -> bool:
        asked.append((session and session.directory, keys))
        return keys == ["s"]

    monkeypatch.setattr("core.commands.research.experiment.running.run_experiments", note)
    older = sessions[0].directory
    for words in (("b", "aa"), (older.name, "b", "bp"), ("b", "--session", older.name)):
        assert said(capsys, monkeypatch, "experiment", *words) == (0, "", "")
    assert asked == [(None, ["b", "aa"]), (older, ["b", "bp"]), (older, ["b"])]
    names = ("batching", "consensus,parallel-orders", "optimised")
    assert said(capsys, monkeypatch, "experiment", older.name, *names) == (0, "", "")
    assert asked[-1] == (older, ["b", "mp", "9"])
    assert said(capsys, monkeypatch, "experiment", "s") == (1, "", ""), "it broke off"


def test_the_version_is_that_of_the_installed_package(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("importlib.metadata.version", {"tradetui": "1.2.3"}.__getitem__)
    assert said(capsys, monkeypatch, "--version") == (0, "tradetui 1.2.3\n", "")


@pytest.mark.slow
def test_of_several_swarms_the_one_that_is_taken_is_named(
    sessions: list[Session], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("core.session.store.finding.running_sessions", lambda: sessions[::-1])
    assert running_session(None) == sessions[1]
    assert f"session {sessions[1].directory.name}, the newest of 2" in capsys.readouterr().err


@pytest.mark.parametrize("words", [(), ("--nodes", "5", "--live"), ("--session", "x", "--nodes", "5", "--trust")])
def test_monitor_is_the_same_as_no_command_wherever_its_flags_stand(words: tuple[str, ...]) -> None:
    parser = build_parser()
    expected = vars(parser.parse_args(words)) | {"command": "monitor"}
    assert vars(parser.parse_args(["monitor", *words])) == expected
    assert vars(parser.parse_args([*words, "monitor"])) == expected


@pytest.mark.parametrize(
    ("flags", "command", "rest"),
    [
        ("--session x --nodes 5 --live", "run", "--cycles 1"),
        ("--sess=run", "kill", ""),
        ("--session run", "members remove", "--id 1"),
        ("--session x --live --trust", "attach", ""),
        ("--session x", "export", "out"),
        ("--session x", "profile", "-- true --session y"),
        ("--strategy a.py --starting-cash -5", "backtest", "--strategy b.py"),
    ],
)
def test_a_flag_before_the_command_is_applied(flags: str, command: str, rest: str) -> None:
    parser = build_parser()
    assert parser.parse_args(f"{flags} {command} {rest}".split()) == parser.parse_args(
        f"{command} {flags} {rest}".split()
    )


@pytest.mark.parametrize("words", ["--nodes 5 status", "--session x sessions", "--step 5 risk", "--live bench calls"])
def test_a_flag_before_a_command_that_lacks_it_is_refused(
    words: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    code, _, err = said(capsys, monkeypatch, *words.split())
    assert code == 2
    assert f"{words.split()[0]} does not apply to this command" in err


def test_attach_reads_the_monitors_flags_before_it() -> None:
    arguments = build_parser().parse_args(["--config", "a.toml", "--session", "x", "--nodes", "5", "attach"])
    assert (arguments.config, arguments.session, arguments.nodes) == (Path("a.toml"), Path("x"), "5")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "answer"),
    [
        (("b", "batchng"), "there is no toggle 'batchng'; did you mean batching?"),
        (("q",), "there is no toggle 'q'; use baseline, optimised, batching (b)"),
        (("t",), "add --strategy FILE"),
        (("t", "--strategy", "docs/examples/moving_averages.py"), "no switch has the toggle key `t`"),
        (("b", "--data", "missing.csv"), "missing.csv: no file"),
        (("b,batching",), "distinct toggle keys"),
        (("",), "distinct toggle keys"),
        (("m=raft",), "set the current value with --toggles"),
        (("b", "--replicates", "2"), "--replicates 2: must be at least 6"),
    ],
)
def test_an_experiment_checks_its_arguments_before_a_swarm_starts(
    words: tuple[str, ...], answer: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "core.commands.research.experiment.running.new_session", lambda *_, **__: pytest.fail("a swarm was started")
    )
    code, _, err = said(capsys, monkeypatch, "experiment", *words)
    assert code == 2
    assert answer in err


def backtest_command(folder: Path, statement: str) -> list[str]:
    """Return the command that backtests a strategy which runs `statement` at each bar."""
    strategy = folder / "own.py"
    strategy.write_text(
        "from tradetui import Strategy, Targets\n"
        "class Own(Strategy):\n"
        "    def signals(self, market):\n"
        f"        {statement}\n"
        "        return Targets([0] * len(market))\n",
        encoding="utf-8",
    )
    return [sys.executable, "-m", "tui.entry", "backtest", f"--strategy={strategy}"]


@pytest.mark.slow
@pytest.mark.parametrize("closing", [">&-", "<&- >&- 2>&-"])
@pytest.mark.ci_cases("<&- >&- 2>&-")
def test_a_command_runs_with_closed_streams(tmp_path: Path, closing: str) -> None:
    result = tmp_path / "result.json"
    command = [*backtest_command(tmp_path, "print('bar')"), f"--json={result}"]
    done = subprocess.run(["sh", "-c", f'"$@" {closing}', "sh", *command], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    assert result.read_bytes().startswith(b"{")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "has_reader", "code"),
    [("print('x' * 1000)", False, 141), ("raise ValueError", False, 2), ("raise BrokenPipeError", True, 2)],
)
def test_a_strategy_is_blamed_only_for_its_own_failure(
    tmp_path: Path, statement: str, has_reader: bool, code: int
) -> None:
    command = backtest_command(tmp_path, statement)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as writer:
        assert writer.stdout is not None
        assert writer.stderr is not None
        if not has_reader:
            writer.stdout.close()
        assert (b"Error" in writer.stderr.read()) is (code == 2)
        assert writer.wait() == code


@pytest.mark.slow
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a device that is always full")
@pytest.mark.parametrize(
    ("word", "unbuffered"), [("backtest", ""), ("--version", ""), ("--version", "1"), ("--help", ""), ("--help", "1")]
)
@pytest.mark.ci_cases("--help-1", "--version-", "backtest-")
def test_results_on_a_full_disk_fail_with_one_message(tmp_path: Path, word: str, unbuffered: str) -> None:
    command = backtest_command(tmp_path, "pass") if word == "backtest" else [sys.executable, "-m", "tui.entry", word]
    environment = os.environ | {"TRADETUI_HOME": str(tmp_path), "PYTHONUNBUFFERED": unbuffered}
    with Path("/dev/full").open("wb") as full:
        done = subprocess.run(command, env=environment, stdout=full, stderr=subprocess.PIPE, check=False)
    assert done.returncode == 2
    message = b"tradetui: No space left on device; free some disk space, or choose another path\n"
    assert done.stderr.endswith(message)
    assert done.stderr.count(b"No space left") == 1


INTERRUPTED_AT_DUCKDB = """
import signal, sys
from tui.entry import main

def interrupt(event, arguments):
    if event == "import" and arguments[0] == "duckdb":
        signal.raise_signal(signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
sys.addaudithook(interrupt)
main()
"""


@pytest.mark.slow
@pytest.mark.parametrize("words", [("backtest",), ("bench", "calls", "--of", "missing")])
def test_an_interrupt_never_reaches_the_import_of_duckdb(tmp_path: Path, words: tuple[str, ...]) -> None:
    """DuckDB's extension module aborts the process if KeyboardInterrupt is raised while it initialises."""
    command = [sys.executable, "-c", INTERRUPTED_AT_DUCKDB, *words]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (-signal.SIGINT, b"")


@pytest.mark.slow
def test_every_named_handler_exists() -> None:
    sources = "".join(file.read_text(encoding="utf-8") for file in REPOSITORY.glob("core/commands/*/arguments.py"))
    names = re.findall(r'run=handler\("(.+?)"\)', sources)
    assert names
    assert all(callable(pkgutil.resolve_name(name)) for name in names)
