"""A strategy whose import hangs, crashes or is too large is refused with its file and line."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from core.runtime.settings import ConfigError, Settings, load_settings
from core.runtime.strategy_source import strategy_source
from core.strategy import guarded, load
from core.strategy.user import trial
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def settings_with(folder: Path, code: str) -> Settings:
    (file := folder / "mine.py").write_text(code, encoding="utf-8")
    return load_settings(strategy=str(file))


@pytest.mark.parametrize(
    ("limit", "line", "message"),
    [
        ("IMPORT_CPU_MAX_S", "sum(range(10**15))", r"mine.py, line 2: the import took more than 0.3 s of CPU time"),
        ("IMPORT_MAX_S", "time.sleep(1000)", r"mine.py, line 2: the import took more than 0.3 s and was stopped"),
    ],
)
def test_an_endless_import_is_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str, line: str, message: str
) -> None:
    monkeypatch.setattr(trial, limit, 0.3)
    with pytest.raises(ConfigError, match=message):
        load.check_strategies(settings_with(tmp_path, f"import time\n{line}\n"))


def test_an_import_that_ends_the_process_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(ConfigError, match=r"mine.py: the import ended the process \(exit code 3\)"):
        load.check_strategies(settings_with(tmp_path, "import os\nprint('bye', flush=True)\nos._exit(3)\n"))
    assert capsys.readouterr().err == "bye\n"


def test_an_oversized_file_is_refused(tmp_path: Path) -> None:
    (file := tmp_path / "mine.py").touch()
    os.truncate(file, 32 << 20)
    with pytest.raises(load.StrategyError, match="larger than 4 MiB, the limit for a strategy file"):
        load.load_strategy(strategy_source(str(file)))


def test_the_event_loop_runs_during_a_check_and_cancelling_ends_the_child(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    code = f"import os, time\nos.symlink(str(os.getpid()), {str(pid_file)!r})\ntime.sleep(1000)\n"

    async def cancel_while_importing() -> None:
        check = asyncio.create_task(load.check_strategies_async(settings_with(tmp_path, code)))
        await until(lambda: pid_file.is_symlink() or check.done(), 300)
        check.cancel()
        with pytest.raises(asyncio.CancelledError):
            await check

    asyncio.run(cancel_while_importing())
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid_file.readlink().name), 0)


def test_a_node_stops_an_endless_import(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guarded, "IMPORT_CPU_MAX_S", 0.1)
    source, events = strategy_source(settings_with(tmp_path, "while True: pass\n").strategy), []
    strategy = guarded.GuardedStrategy(source, 1.0, lambda _, text: events.append(text))
    asyncio.run(strategy.start(None, {}, iter(())))  # type: ignore[arg-type]
    assert "mine.py, line 1: the import took more than 0.1 s of CPU time and was stopped" in events[0]


def test_only_a_failed_import_lets_a_takeover_continue(tmp_path: Path) -> None:
    with pytest.raises(trial.UnloadableError, match="'absent' is not installed"):
        load.check_strategies(settings_with(tmp_path, "import absent\n"))
    # This strategy would load in the nodes, and trade without the intended parameter.
    loadable = settings_with(tmp_path, "from tradetui import Strategy\nclass Mine(Strategy): ...\n")
    with pytest.raises(ConfigError, match="unknown parameter") as refusal:
        load.check_strategies(loadable.model_copy(update={"strategy_parameters": "mistyped=1"}))
    assert not isinstance(refusal.value, trial.UnloadableError)
