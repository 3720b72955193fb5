"""Which bars `--from` and `--until` select, and what is said when they select too few."""

from __future__ import annotations

import pytest

from core.commands.backtest.period import Period, choose_period
from core.lab.bench.backtest.workload import write_minute_bars
from core.market.events import MarketData
from core.market.load import load_market
from core.session.settings import ConfigError


@pytest.fixture(scope="module")
def minutes(tmp_path_factory: pytest.TempPathFactory) -> MarketData:
    """Three days of minute bars from 2015-01-01 00:00."""
    file = tmp_path_factory.mktemp("bars") / "minutes.parquet"
    write_minute_bars(file, 3 * 1_440)
    return load_market(file)


@pytest.mark.parametrize(
    ("start", "until", "rows"),
    [
        ("", "", (100, 4_320)),
        ("2015-01-02", "2015-01-02", (1_440, 2_880)),
        ("2015-01-01 02:00:30", "2015-01-01T03:00", (121, 181)),
        ("2015-01-01T04:00+02:00", "9999-12-31", (120, 4_320)),
    ],
)
def test_both_ends_are_included(minutes: MarketData, start: str, until: str, rows: tuple[int, int]) -> None:
    assert choose_period(minutes, 100, start, until) == Period(*rows)


@pytest.mark.parametrize(
    ("history", "start", "until", "message"),
    [
        (100, "0001-01-01", "", "leaves 0 bars of history, but the strategy needs 100; use --from 2015-01-01T01:40:00"),
        (100, "2016-01-01", "", "no bars to trade: the data runs from 2015-01-01 00:00:00 to 2015-01-03 23:59:00"),
        (100, "2015-01-03", "2015-01-02", "--until 2015-01-02 leaves no bars to trade"),
        (100, "01/02/2015", "", "is not a date; write it as 2024-01-31"),
        (5_000, "", "", "the data has 4,320 bars, but the strategy needs 5,000"),
    ],
)
def test_a_period_without_bars_is_refused(
    minutes: MarketData, history: int, start: str, until: str, message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        choose_period(minutes, history, start, until)
