"""One command profiles unmodified freqtrade and backtrader, finds a slow indicator, and tries its vectorised form."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.profiling.command import TRADETUI, result_in
from tests.support.profiling.known_programs import (
    EXAMPLES,
    FREQTRADE,
    FREQTRADE_TRY,
    environment_of,
    freqtrade_market,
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
def freqtrade(tmp_path_factory) -> Path:
    if reason := why_unavailable():
        pytest.skip(reason)
    return environment_of("freqtrade", tmp_path_factory.mktemp("freqtrade"))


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
    code, log = in_sandbox(profile_freqtrade, tmp_path, freqtrade, ("--try", FREQTRADE_TRY))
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
    assert result["cycles"] == (1_000 if mode else 1_001)
    assert {f"backtrader.strategy:Strategy.{cycle}", "backtest:Trend.next"} <= spans.keys()
    assert max(spans, key=lambda name: spans[name]["exclusive_ms"]) == "backtest:trend"

    assert output_of(*PROFILE, "--try", "backtest:trend=faster:trend", "--") == alone
    assert_found_and_fixed(result_in(tmp_path), "backtest:trend")
