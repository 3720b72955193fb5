"""In a child: trades a trial's first steps on a rough paper account, to get a sample like a backtest's."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

import numpy as np

from core.market.events import MarketData
from core.market.layout import HISTORY
from core.market.live.live_bars import LiveBars
from core.strategy.api import Market
from core.strategy.repeat.messages import Failure, Rehearsal
from core.strategy.repeat.replay import Replayer
from core.strategy.repeat.sample import Call, CallSampler, Held
from core.strategy.runner import Question
from core.strategy.user.answers import Answer
from core.strategy.user.stopwatch import Stopwatch

STEPS: Final = 160
_STEPS_MIN: Final = 12
_UNSAMPLED_STEPS: Final = 4
"""The steps in which the strategy gathers the state that a restart loses."""
_USUAL_S: Final = 0.2
_VOLATILITY: Final = 0.02
_EQUITY_LEFT: Final = 0.5
"""The account shrinks to this share by the last step, so that a strategy's own loss limit takes effect."""
_DEFAULT_SIZE: Final = 0.1


def with_made_up_future(data: MarketData) -> MarketData:
    """Continue a live market's history with random walks, lively enough to make a strategy trade."""
    assert isinstance(data.events, LiveBars)
    history = data.events.marked(0, data.layout.first_trading_row)
    random = np.random.RandomState(0)
    returns = random.normal(0.0, _VOLATILITY, (STEPS, history.shape[1]))
    closes = history[-1, :, 3] * np.exp(returns.cumsum(axis=0))
    opens = np.vstack((history[-1, :, 3], closes[:-1]))
    volumes = history[:, :, 4].clip(0).mean(axis=0) * random.exponential(size=closes.shape)
    future = np.stack((opens, np.maximum(opens, closes), np.minimum(opens, closes), closes, volumes), axis=2)
    rows = np.concatenate((history, np.ceil(future).astype(np.int64)))
    return replace(data, events=LiveBars(rows), ts_ns=data.times_ns(np.arange(len(rows))))


def rehearse(job: Rehearsal, replayer: Replayer, watch: Stopwatch) -> list[Call] | Failure:
    """Return the sample or, if it is empty, the last failure."""
    setup = job.setup
    layout = setup.data.layout
    steps = range(job.first_step, min(job.first_step + STEPS, layout.steps_per_lap))
    if failure := replayer.start(layout.row_of(steps.start), cash=setup.cash):
        return failure
    runner = replayer.runner
    runner.sampler = sampler = CallSampler(steps.stop, min(steps.start + _UNSAMPLED_STEPS, steps.stop - 1))
    account = _PaperAccount(len(setup.data.spec.symbols), setup.cash)
    began_s = watch.elapsed_s()
    progress = 0.0
    for count, step in enumerate(steps):
        if progress >= 1:
            break
        # A slow strategy gets fewer steps, but meets the same loss.
        progress_before = progress
        progress = max(count / len(steps), min((watch.elapsed_s() - began_s) / _USUAL_S, count / _STEPS_MIN))
        row = layout.row_of(step)
        length = min(HISTORY, row + 1 - setup.data.first_priced_row)
        market = replayer.bars.market(row, length, step=step, **account.inputs(), **job.extras)
        replayer.confinement.denied = ""
        try:
            answer = runner.signals(Question(market, setup.toggles, setup.parameters, leads=True), [])
        except (Exception, SystemExit) as error:
            failure = replayer.failure(error)
            continue
        if answer is not None:
            account.trade(answer, market, loss=1 - _EQUITY_LEFT ** (progress - progress_before))
    if failure is not None and (failure.denied or not sampler.calls):
        return failure
    return sampler.calls


class _PaperAccount:
    """Trades at the close whenever a signal changes. It has no limits and no exits."""

    def __init__(self, instruments: int, cash: float) -> None:
        self._cash = cash
        self._signals = np.zeros(instruments)
        self._positions = np.zeros(instruments)
        self._bars_held = np.zeros(instruments)
        self._entries = self._highs = self._lows = np.full(instruments, np.nan)

    def inputs(self) -> dict[str, Any]:
        """Return the account as keyword arguments of `Market`."""
        best, worst = np.where(self._positions > 0, (self._highs, self._lows), (self._lows, self._highs))
        held = Held(self._entries, self._bars_held, best, worst)
        return {"positions": self._positions, "cash": self._cash, "held": held}

    def trade(self, answer: Answer, market: Market, *, loss: float) -> None:
        """`loss` is the share of the equity that this step costs."""
        closes = market.closes[:, -1]
        signals = answer.signals.reshape(len(market), -1).mean(axis=1)
        targets = signals * np.nan_to_num(answer.sizes, nan=_DEFAULT_SIZE) * max(market.equity, 0.0) / closes
        positions = np.where(signals == self._signals, self._positions, targets)
        is_kept = positions * self._positions > 0
        opened = np.where(positions != 0, closes, np.nan)
        self._cash -= float((positions - self._positions) @ closes) + loss * market.equity
        self._entries = np.where(is_kept, self._entries, opened)
        self._highs = np.where(is_kept, np.fmax(self._highs, closes), opened)
        self._lows = np.where(is_kept, np.fmin(self._lows, closes), opened)
        self._bars_held = np.where(is_kept, self._bars_held + 1, positions != 0)
        self._signals = signals
        self._positions = positions
