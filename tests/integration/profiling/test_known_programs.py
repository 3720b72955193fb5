"""One command profiles an unmodified trading framework, finds a slow function, and tries its vectorised form."""

from __future__ import annotations

import asyncio
import functools
import json
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.profiling.command import TRADETUI, result_in
from tests.support.profiling.known_programs import (
    EXAMPLES,
    FREQTRADE,
    FREQTRADE_TRY,
    PLANTED,
    environment_of,
    freqtrade_market,
    planted_bot,
)

pytestmark = [pytest.mark.prove, pytest.mark.peers, pytest.mark.timeout(1_800)]

PROFILE = (TRADETUI, "profile", "--json", "result.json")


def assert_found_and_fixed(result: dict, indicator: str) -> None:
    spans = result["spans"]
    assert max(spans, key=lambda name: spans[name]["exclusive_ms"]) == indicator
    (tried,) = result["tries"]
    assert (tried["old"], tried["equal"], tried["first_difference"]) == (indicator, True, None)
    assert tried["ratio_lo"] > 1


async def profile_freqtrade(folder: Path, programs: Path, flags: tuple[str, ...]) -> tuple[int | None, str]:
    async with freqtrade_market(folder, programs):
        # freqtrade runs a cycle every five seconds, so 15 of them include a new candle.
        process = await asyncio.create_subprocess_exec(
            *PROFILE, "--cycles", "15", *flags, "--", *FREQTRADE, stderr=subprocess.PIPE
        )
        _, log = await process.communicate()
        return process.returncode, log.decode()


@pytest.fixture(scope="module")
def environment(tmp_path_factory) -> Callable[[str], Path]:
    if reason := why_unavailable():
        pytest.skip(reason)
    return functools.cache(lambda program: environment_of(program, tmp_path_factory.mktemp(program)))


@pytest.fixture
def freqtrade(environment) -> Path:
    return environment("freqtrade")


def test_freqtrade_shows_its_stages_and_the_slow_indicator_without_flags(freqtrade, tmp_path):
    code, log = in_sandbox(profile_freqtrade, tmp_path, freqtrade, ())
    assert code == 0, log
    spans = result_in(tmp_path)["spans"]
    assert {name.partition(":")[2] for name, span in spans.items() if span["count"]} >= {
        "FreqtradeBot.process",
        "DataProvider.refresh",
        "IStrategy.analyze",
        "Channel.populate_indicators",
        "FreqtradeBot.manage_open_orders",
        "FreqtradeBot.exit_positions",
    }
    own = {name: span["exclusive_ms"] for name, span in spans.items() if name.startswith("channel:")}
    assert max(own, key=own.get) == "channel:channel_position"


def test_freqtrades_vectorised_indicator_is_faster_and_equal(freqtrade, tmp_path):
    code, log = in_sandbox(profile_freqtrade, tmp_path, freqtrade, ("--try", FREQTRADE_TRY, "--try-calls", "500"))
    assert code == 0, log
    assert_found_and_fixed(result_in(tmp_path), "channel:channel_position")


@pytest.fixture(scope="module")
def backtrader(tmp_path_factory) -> Path:
    return environment_of("backtrader", tmp_path_factory.mktemp("backtrader"))


@pytest.mark.parametrize(("mode", "cycle"), [((), "_oncepost"), (("--bar-by-bar",), "_next")])
def test_backtrader_shows_its_slow_indicator_and_a_faster_equal_one(backtrader, tmp_path, mode, cycle):
    shutil.copytree(EXAMPLES, tmp_path, dirs_exist_ok=True)

    def output_of(*words):
        command = [*words, backtrader / "python", "backtest.py", *mode]
        return subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=True).stdout

    alone = output_of()
    assert output_of(*PROFILE, "--") == alone
    result = result_in(tmp_path)
    spans = result["spans"]
    assert result["cycles"] == (3_000 if mode else 3_001)
    assert {f"backtrader.strategy:Strategy.{cycle}", "backtest:Trend.next"} <= spans.keys()
    assert max(spans, key=lambda name: spans[name]["exclusive_ms"]) == "backtest:trend"

    assert output_of(*PROFILE, "--try", "backtest:trend=faster:trend", "--try-calls", "500", "--") == alone
    assert_found_and_fixed(result_in(tmp_path), "backtest:trend")


async def time_and_profile(bot: str, folder: Path, programs: Path) -> None:
    """Run a planted bot twice: alone with its own stopwatch, and under the probe."""
    program, *arguments = bot.split("-")
    async with planted_bot(program, folder, programs) as command:
        for prefix in (("env", f"STOPWATCH={folder}/stopwatch.json"), (*PROFILE, "--")):
            process = await asyncio.create_subprocess_exec(*prefix, *command, *arguments)
            assert await process.wait() == (130 if program == "freqtrade" else 0)


@pytest.mark.parametrize(
    "bot",
    [
        *("backtesting", "backtesting-indicator", "backtrader", "ccxt", "freqtrade", "jesse"),
        *("lumibot", "lumibot-live", "nautilus", "nautilus-live"),
        *("vnpy", "vnpy-ticks", "vnpy-live", "zipline", "zipline-command"),
    ],
)
def test_a_planted_function_and_its_line_are_named_within_three_points_without_flags(environment, tmp_path, bot):
    in_sandbox(time_and_profile, bot, tmp_path, environment(bot.partition("-")[0]))
    true_s = json.loads((tmp_path / "stopwatch.json").read_text(encoding="utf-8"))
    result = result_in(tmp_path)
    spans, line = result["spans"], result["sampled_lines"][0]
    slowest = max(spans, key=lambda name: spans[name]["exclusive_ms"])
    assert slowest == line["stage"] == "signals:slow_score"
    source = (PLANTED / "signals.py").read_text(encoding="utf-8").splitlines()
    assert source[line["line"] - 1].endswith("# the slow line")

    share = spans[slowest]["exclusive_ms"] / next(iter(spans.values()))["total_ms"]
    assert share == pytest.approx(true_s["function"] / true_s["cycles"], abs=0.03)
    calls = [each for each in result["sampled_lines"] if (each["stage"], each["line"]) == (slowest, line["line"])]
    line_share = sum(each["share"] for each in calls)
    assert share * line_share == pytest.approx(true_s["line"] / true_s["cycles"], abs=0.03)
