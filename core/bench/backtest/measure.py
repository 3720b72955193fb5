"""Measures backtests: against backtesting.py in interleaved rounds, and long ones in a process of their own."""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import psutil
from rich.console import Console

from core.backtest.engine import Backtester
from core.backtest.outcome import FillRule, Outcome
from core.bench.backtest.peer import PeerResult, frames_of, run_peer
from core.bench.backtest.workload import SIZE, Cross, RebalancedCross, settings_for, write_minute_bars
from core.bench.rows import DisagreementError, Row, interleaved, row_of_pairs, table_of, write_rows
from core.market.layout import HISTORY
from core.runtime.consoles import remarks
from core.runtime.module_command import module_command
from core.runtime.session import SessionError
from net.extras import install_command

INSTRUMENTS: Final = (1, 20)
MINUTES_PER_YEAR: Final = 525_600
PEER: Final = "backtesting.py"
_MEMORY_POLL_S: Final = 0.02


def bench_backtest(bars: int, rounds: int, years: Sequence[float], json_file: Path | None, console: Console) -> None:
    """Print and write the rows. `rounds` 0 skips the comparison. Raises DisagreementError and SessionError."""
    say = partial(remarks(console).print, style="dim", highlight=False)
    has_peer = find_spec("backtesting") is not None
    if rounds and not has_peer:
        say(f"{PEER} is not installed, so there is no comparison: {install_command('peers')}")
    rows: list[Row] = []
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        file = Path(folder) / "minutes.parquet"
        for instruments in INSTRUMENTS if rounds else ():
            say(f"{instruments} × {bars:,} bars, {rounds} rounds")
            write_minute_bars(file, HISTORY + bars, instruments)
            rows += _compared(file, rounds, has_peer)
        for length in years:
            say(f"{length:g} × {MINUTES_PER_YEAR:,} minute bars")
            write_minute_bars(file, HISTORY + round(length * MINUTES_PER_YEAR))
            rows += _long_run(file, f"backtest.years.{length:g}")
    console.print(table_of("backtest speed: a moving-average strategy on generated minute bars", rows))
    if json_file is not None:
        write_rows(json_file, {"bars": bars, "rounds": rounds, "years": list(years)}, rows)


def _compared(file: Path, rounds: int, has_peer: bool) -> Iterator[Row]:
    settings = settings_for(file)
    cross = Backtester(settings, FillRule.NEXT_OPEN, Cross)
    rebalanced = Backtester(settings, FillRule.NEXT_OPEN, RebalancedCross, cross.data)
    period, instruments = cross.period(), len(cross.data.spec.instruments)
    ours = {"cross": partial(cross.run, period), "rebalanced": partial(rebalanced.run, period)}
    sides: dict[str, Callable[[], object]] = dict(ours)
    if has_peer:
        frames = frames_of(cross.data, period.first)

        def peer() -> list[PeerResult]:
            return [run_peer(frame, _quantity, cross.fill, settings.starting_cash) for frame in frames]

        _check_agreement(ours["cross"](), peer())
        sides[PEER] = peer
    seconds = interleaved(sides, rounds, time.process_time)
    for name in ours:
        row = f"backtest.{name}.instruments.{instruments}", "CPU s"
        if has_peer:
            yield row_of_pairs(*row, seconds[name], f"{PEER}, once per instrument", seconds[PEER])
        else:
            yield Row(*row, statistics.median(seconds[name]))


def _quantity(equity: float, close: float) -> int:
    return int(SIZE * equity / close)


def _check_agreement(ours: Outcome, theirs: Sequence[PeerResult]) -> None:
    """Raise DisagreementError unless both trade at the same bars. Sizes may differ: our instruments share an
    account."""
    for at, result in enumerate(theirs):
        if ours.orders["step"][ours.orders["instrument"] == at].tolist() != [step for step, _ in result.orders]:
            raise DisagreementError(f"the backtest and {PEER} trade {ours.data.spec.symbols[at]} at different bars")


def _long_run(file: Path, name: str) -> Iterator[Row]:
    peak_bytes = 0
    with subprocess.Popen(module_command(__name__, str(file)), stdout=subprocess.PIPE) as child:
        process = psutil.Process(child.pid)
        try:
            while child.poll() is None:
                peak_bytes = max(peak_bytes, process.memory_info().rss)
                time.sleep(_MEMORY_POLL_S)
        except psutil.NoSuchProcess:
            pass  # The child ended between the poll and the reading.
        except BaseException:
            child.kill()
            raise
        printed = child.communicate()[0]
    if child.returncode:
        raise SessionError(f"{name} ended with exit code {child.returncode}; if memory ran out, use fewer --years")
    for part, unit, value in (*json.loads(printed), ("peak_memory", "MB", peak_bytes / 1e6)):
        yield Row(f"{name}.{part}", unit, value)


def _main() -> None:
    """Run in the child process: load a file, backtest it, and print the measurements as JSON."""
    began_s, began_cpu_s = time.perf_counter(), time.process_time()
    backtester = Backtester(settings_for(Path(sys.argv[1])), FillRule.NEXT_OPEN, Cross)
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
