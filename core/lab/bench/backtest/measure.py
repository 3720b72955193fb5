"""Measures backtests: against backtesting.py in interleaved rounds, and long ones in a process of their own."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import BacktestOutcome, FillRule
from core.lab.bench.backtest.peer import PeerResult, frames_of, run_peer, run_vectorbt
from core.lab.bench.backtest.workload import (
    SIZE,
    SLOW,
    Cross,
    RebalancedCross,
    VectorisedCross,
    settings_for,
    write_minute_bars,
)
from core.lab.bench.harness import Rows, Run, alternate, scratch, timed
from core.lab.bench.rows import ROUNDS_MIN, DisagreementError, Row, row_of_pairs
from core.lab.bench.worker import run_watched
from core.market.layout import HISTORY
from core.session.process.module_command import module_command
from core.session.settings import ConfigError
from core.strategy.user.history import BarHistory

INSTRUMENTS: Final = (1, 20)
MINUTES_PER_YEAR: Final = 525_600
PEER: Final = "backtesting.py"
FORMS: Final = {"cross": Cross, "rebalanced": RebalancedCross, "vectorised": VectorisedCross}
PEER_FORMS: Final = {"cross": f"{PEER}, averages at each bar", "vectorised": f"{PEER}, averages beforehand"}
"""The same strategy in backtesting.py, by our form. The rebalanced form sends other orders, so it has no baseline."""


async def bench_backtest(run: Run, bars: int, rounds: int, years: Sequence[float]) -> Rows:
    """Compare our speed with backtesting.py, then time a long backtest for each of `years`.

    The comparison is skipped if `rounds` is 0.
    """
    if rounds and rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {rounds}: must be at least {ROUNDS_MIN}, or 0 to skip the comparison")
    run.title = "backtest speed: a moving-average strategy on generated minute bars"
    run.settings = {"bars": bars, "rounds": rounds, "years": list(years)}
    has_peer = find_spec("backtesting") is not None
    if rounds and not has_peer:
        run.say(f"{PEER} is not installed, so there is no comparison: install tradetui's extra `peers`")
    if rounds and not find_spec("vectorbt"):
        run.say("vectorbt is not installed, so its rows are missing: pip install vectorbt")
    with scratch() as folder:
        file = folder / "minutes.parquet"
        for instruments in INSTRUMENTS if rounds else ():
            run.say(f"{instruments} × {bars:,} bars, {rounds} repetitions")
            write_minute_bars(file, HISTORY + bars, instruments)
            yield await _compared(file, rounds, has_peer)
        for length in years:
            run.say(f"{length:g} × {MINUTES_PER_YEAR:,} minute bars")
            write_minute_bars(file, HISTORY + round(length * MINUTES_PER_YEAR))
            for form in ("vectorised", "cross"):
                name = f"backtest.years.{length:g}.{form}".removesuffix(".cross")
                command = module_command(__name__, str(file), form)
                output, peak_mb, _ = run_watched(f"{name} (if memory ran out, use fewer --years)", command)
                figures = (*json.loads(output.splitlines()[-1]), ("peak_memory", "MB", peak_mb))
                yield [Row(f"{name}.{part}", unit, value) for part, unit, value in figures]


async def _compared(file: Path, rounds: int, has_peer: bool) -> list[Row]:
    settings = settings_for(file)
    cross = Backtester(settings, FillRule.NEXT_OPEN, Cross)
    data, period, instruments = cross.data, cross.period(), len(cross.data.spec.instruments)
    ours = {name: partial(Backtester(settings, cross.fill, kind, data).run, period) for name, kind in FORMS.items()}
    sides: dict[str, Callable[[], object]] = dict(ours)
    outcome = ours["cross"]()
    if outcome.orders.tolist() != ours["vectorised"]().orders.tolist():
        raise DisagreementError("the two forms of the strategy send different orders")
    if has_peer:
        frames = frames_of(data, period.first)

        def peer(at_each_bar: bool) -> list[PeerResult]:
            cash = settings.starting_cash
            return [run_peer(frame, _quantity, cross.fill, cash, at_each_bar=at_each_bar) for frame in frames]

        for form, name in PEER_FORMS.items():
            sides[name] = run = partial(peer, at_each_bar=form == "cross")
            _check_agreement(outcome, name, [[step for step, _ in result.orders] for result in run()])
    if find_spec("vectorbt"):
        bars = BarHistory(data).until(period.stop - 1, len(period) + SLOW)
        sides["vectorbt"] = compiled = partial(run_vectorbt, bars.open, bars.close, settings.starting_cash)
        _check_agreement(outcome, "vectorbt", compiled())
    seconds = await alternate({k: timed(v, per=1e6, clock=time.process_time) for k, v in sides.items()}, rounds)
    baselines = {form: PEER_FORMS.get(form, "") for form in ours}
    rows = {form: (seconds[form], name, seconds.get(name, [])) for form, name in baselines.items()}
    if "vectorbt" in seconds:
        rows["vectorised.vectorbt"] = seconds["vectorised"], "vectorbt, without limits", seconds["vectorbt"]
    return [row_of_pairs(f"backtest.{name}.instruments.{instruments}", "CPU s", *row) for name, row in rows.items()]


def _quantity(equity: float, close: float) -> int:
    return int(SIZE * equity / close)


def _check_agreement(ours: BacktestOutcome, peer: str, theirs: Sequence[list[int]]) -> None:
    """Raise DisagreementError unless both backtests trade at the same bars.

    Order sizes may differ, because our instruments share one account.
    """
    for at, steps in enumerate(theirs):
        if ours.orders["step"][ours.orders["instrument"] == at].tolist() != steps:
            raise DisagreementError(f"the backtest and {peer} trade {ours.data.spec.symbols[at]} at different bars")


def _main() -> None:
    """Run in the child process: load a file, backtest it, and print the measurements as JSON."""
    began_s, began_cpu_s = time.perf_counter(), time.process_time()
    backtester = Backtester(settings_for(Path(sys.argv[1])), FillRule.NEXT_OPEN, FORMS[sys.argv[2]])
    loaded_cpu_s = time.process_time()
    figures = backtester.run(backtester.period()).figures()
    rows = [
        ("elapsed", "s", time.perf_counter() - began_s),
        ("loading", "CPU s", loaded_cpu_s - began_cpu_s),
        ("trading", "CPU s", time.process_time() - loaded_cpu_s),
        ("orders", "count", figures["orders"]),
    ]
    print(json.dumps(rows))


if __name__ == "__main__":
    _main()
