"""`market.indicators` equals the textbook definitions, and TA-Lib."""

from __future__ import annotations

import statistics
from itertools import pairwise

import numpy as np
import pytest

from core.strategy.api import Indicators, Market
from tests.support.state.own_strategy import daily_bars, markets_at


@pytest.fixture(scope="module")
def market(tmp_path_factory: pytest.TempPathFactory) -> Market:
    return markets_at(daily_bars(tmp_path_factory.mktemp("data"), 900), [7])[0]


def smoothed(values: list[float], count: int, weight: float) -> list[float]:
    averages = [statistics.fmean(values[:count])]
    for value in values[count:]:
        averages.append(averages[-1] + weight * (value - averages[-1]))
    return averages


def assert_indicators(market: Market, expected: dict[str, float]) -> None:
    assert expected.keys() == set(Indicators._fields)
    found = {name: float(values[0]) for name, values in market.indicators._asdict().items()}
    assert found == pytest.approx(expected, rel=1e-9)


def test_indicators_equal_their_definitions(market: Market) -> None:
    _, high, low, close, _ = (values[0].tolist() for values in market.bars)
    fast, slow = smoothed(close, 12, 2 / 13), smoothed(close, 26, 2 / 27)
    line = [a - b for a, b in zip(fast[14:], slow, strict=True)]
    signal = smoothed(line, 9, 2 / 10)[-1]
    gain, loss = (smoothed([max(0, sign * (b - a)) for a, b in pairwise(close)], 14, 1 / 14)[-1] for sign in (1, -1))
    ranges = [max(h - lo, abs(h - c), abs(lo - c)) for h, lo, c in zip(high[1:], low[1:], close, strict=False)]
    mean, deviation = statistics.fmean(close[-20:]), statistics.pstdev(close[-20:])
    assert_indicators(
        market,
        {
            "ema_fast": fast[-1],
            "ema_slow": slow[-1],
            "macd": line[-1],
            "macd_signal": signal,
            "macd_histogram": line[-1] - signal,
            "rsi": 100 - 100 / (1 + gain / loss),
            "atr": smoothed(ranges, 14, 1 / 14)[-1],
            "bollinger_lower": mean - 2 * deviation,
            "bollinger_middle": mean,
            "bollinger_upper": mean + 2 * deviation,
            "z_score": (close[-1] - mean) / deviation,
            "donchian_lower": min(close[-21:-1]),
            "donchian_upper": max(close[-21:-1]),
            "momentum": close[-1] / close[-21] - 1,
            "volatility": statistics.fmean(np.log(b / a) ** 2 for a, b in pairwise(close[-21:])) ** 0.5,
        },
    )


def test_the_atr_begins_with_the_mean_of_fourteen_ranges() -> None:
    closes = np.cumsum(np.arange(1.0, 16.0))[None]
    assert np.isnan(Market(closes[:, :14]).indicators.atr[0])
    assert Market(closes).indicators.atr[0] == pytest.approx(8.5)


@pytest.mark.prove
@pytest.mark.peers
def test_indicators_equal_those_of_ta_lib(market: Market) -> None:
    talib = pytest.importorskip("talib", reason="pip install '.[peers]'")
    _, high, low, close, _ = (values[0] for values in market.bars)
    line, signal, histogram = talib.MACD(close, 12, 26, 9)
    upper, middle, lower = talib.BBANDS(close, 20, 2.0, 2.0)
    series = {
        "ema_fast": talib.EMA(close, 12),
        "ema_slow": talib.EMA(close, 26),
        "macd": line,
        "macd_signal": signal,
        "macd_histogram": histogram,
        "rsi": talib.RSI(close, 14),
        "atr": talib.ATR(high, low, close, 14),
        "bollinger_lower": lower,
        "bollinger_middle": middle,
        "bollinger_upper": upper,
        "z_score": (close - talib.SMA(close, 20)) / talib.STDDEV(close, 20),
        "donchian_lower": talib.MIN(close[:-1], 20),
        "donchian_upper": talib.MAX(close[:-1], 20),
        "momentum": talib.ROCP(close, 20),
        "volatility": np.sqrt(talib.SMA(talib.LN(talib.ROCR(close, 1)) ** 2, 20)),
    }
    assert_indicators(market, {name: values[-1] for name, values in series.items()})
