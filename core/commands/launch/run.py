"""`tradetui run`: trades without a screen, and reports the times of a number of cycles, also as JSON."""

from __future__ import annotations

import asyncio
import signal
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from core.commands.launch.start import EarlierTotals, StartedSwarm, new_session, start_swarm, why_it_stopped
from core.market.live.quiet_period import QUIET
from core.market.pace import seconds_per_step
from core.model.hangs import hangs_json
from core.model.node_status import done, strategy_faults, strategy_warnings
from core.model.phase import RunState
from core.model.records import CycleRecord, Severity, SwarmSnapshot
from core.model.text.formats import format_amount
from core.model.text.plain_text import age, duration, plain
from core.model.toggles import parse_toggles
from core.model.traced_cycles import slow_cycles_json
from core.model.trade_changes import INCOMPLETE, changes_to_dict
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.overload import processor_totals
from core.observe.analysis.prediction.gains import span_gains
from core.observe.analysis.promptness import FillSummary, summarise_fills, summarise_pace
from core.observe.analysis.statistics import span_summary
from core.observe.client.alerts import clock_warning, next_bar_s, worst_skew
from core.observe.client.fits import awaited_fit, fit_summary
from core.observe.client.hangs.description import hang_summary
from core.observe.client.order_checks import UNKNOWN_CHECKS, order_checks
from core.observe.client.stop_notices import StopNotices
from core.observe.client.swarm_facts import instruments_out
from core.observe.recorder.notify.files import describe_undelivered
from core.session.exit_problems import read_exit_problems
from core.session.left_stops import describe_left
from core.session.process.consoles import print_error, remarks
from core.session.process.gpu import CPU_INSTEAD
from core.session.process.output_file import write_json
from core.session.settings import Settings
from core.session.store import Session, SessionError, machine, stop_session
from core.session.store.ending import Ending, last_ending, read_end
from core.timing.tracer import timer_cost_ns

if TYPE_CHECKING:
    from core.observe.client.client import SwarmClient

POLL_S = 0.1
SETTLE_POLL_S = 0.02
ASK_AGAIN_S = 1.0
"""Interval for repeating a raised cycle goal, because a restarted node or a new leader has not received it."""
SETTLE_S = 10.0
"""How long to wait after the last cycle for orders that are confirmed in the background."""
QUIET_S = 2.0
"""How long to wait for a missing cycle record. Every reachable node reports more often than this."""
AWAY_S = 10.0
"""How long to wait for an unreachable node, which may have been the leader and may return with its cycle records."""
COUNTDOWN_S_MIN = 5.0
"""A shorter wait for the first bar gets no line of its own."""


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """The measurements of a run, taken before its swarm is stopped."""

    snapshot: SwarmSnapshot
    cycles: tuple[CycleRecord, ...]
    startup_s: float


class CycleGoal:
    """Decides from each snapshot how many cycles the swarm must trade to produce `records` cycle records.

    A cycle leaves no record if its leader loses the leadership or the gateway, or dies before it reports. The swarm
    still counts that cycle and stops at the requested number, so the goal is raised by one for each missing record.
    """

    def __init__(self, records: int, clock: Callable[[], float] = time.monotonic, *, earlier: int = 0) -> None:
        """`earlier` counts the session's cycles before this start. A goal of 0 `records` is never met."""
        self.records = records
        self.cycles = earlier + records
        self._clock = clock
        self._had = -1
        self._rests_since = self._all_here_since = 0.0

    def is_met(self, snapshot: SwarmSnapshot) -> bool:
        return 0 < self.records <= len(snapshot.cycles)

    def look(self, snapshot: SwarmSnapshot) -> int:
        """Return how many cycles the swarm must trade in all, adding one for each cycle whose record was lost."""
        now, had = self._clock(), len(snapshot.cycles)
        finished = done(self.cycles)
        rests = any(node.node == snapshot.leader and node.activity.startswith(finished) for node in snapshot.nodes)
        awaits_fills = snapshot.results is not None and snapshot.results.orders_open > 0  # and so do their records
        if had != self._had or not rests:
            self._had = had
            self._rests_since = self._all_here_since = now
        elif not all(node.reachable for node in snapshot.nodes) or awaits_fills:
            self._all_here_since = now
        patience_s = AWAY_S
        if awaits_fills and isinstance(lifetime_s := snapshot.settings.get("order_lifetime_s"), float):
            patience_s += lifetime_s
        if had < self.records and (now - self._all_here_since > QUIET_S or now - self._rests_since > patience_s):
            self.cycles = max(self.cycles, snapshot.cycles_total) + self.records - had
        return self.cycles


class FirstBarNotice:
    """Explains once that a run makes no progress because its first bar is long."""

    def __init__(self) -> None:
        self._is_reported = False

    def lines(self, snapshot: SwarmSnapshot, now_ns: int) -> list[str]:
        """Return the new lines to print. `now_ns` is Unix time."""
        if snapshot.cycles or self._is_reported or (left_s := next_bar_s(snapshot, now_ns) or 0.0) < COUNTDOWN_S_MIN:
            return []
        self._is_reported = True
        return [f"the first bar closes in {age(left_s)}"]


class CheckNotices:
    """Reports whether the nodes verify each order, as soon as that is known and whenever it changes."""

    def __init__(self) -> None:
        self._reported = UNKNOWN_CHECKS

    def lines(self, snapshot: SwarmSnapshot) -> list[str]:
        checks = order_checks(snapshot)
        if checks in (UNKNOWN_CHECKS, self._reported):
            return []
        self._reported = checks
        return [checks.text]


class GpuNotices:
    """Reports each reason for which nodes with the setting `gpu` use the CPU, once."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def lines(self, snapshot: SwarmSnapshot) -> list[str]:
        new = {event.text for event in snapshot.events if event.text.startswith(CPU_INSTEAD)} - self._reported
        self._reported |= new
        return [plain(text) for text in sorted(new)]


class ProcessErrors:
    """Reports the errors in the session's event log, such as a node that died. Each is reported once."""

    def __init__(self, session: Session, since_ns: int = 0) -> None:
        """Errors before the Unix time `since_ns` belong to an earlier start."""
        self._session = session
        self._since_ns = since_ns
        self._offset = 0
        self._reported: set[str] = set()

    def lines(self, snapshot: SwarmSnapshot) -> list[str]:
        """Return the new lines to print. Before the first cycle, a process that keeps failing alike gets one line."""
        events, self._offset = self._session.read_events(self._offset)
        errors = (each for each in events if each.severity is Severity.ERROR and each.time_ns >= self._since_ns)
        lines = [plain(f"{each.source}: {each.text}") for each in errors]
        if not snapshot.cycles:
            lines = [line for line in dict.fromkeys(lines) if line not in self._reported]
            self._reported.update(lines)
        return lines


async def run_cycles(
    settings: Settings,
    cycles: int,
    json_file: Path | None,
    session_directory: Path | None,
    console: Console,
) -> bool:
    """Trade `cycles` cycles and write the result. Return False if the user's strategy failed at any step.

    Raises SessionError if the swarm fails, and KeyboardInterrupt on Ctrl-C; the swarm is always stopped.
    """
    settings = settings.model_copy(update={"cycles": cycles})
    session = new_session(settings, session_directory, None, console)
    started = start_swarm(settings, owned=True, session=session)
    return await follow_run(started, settings, json_file=json_file, console=console)


async def follow_run(started: StartedSwarm, settings: Settings, *, json_file: Path | None, console: Console) -> bool:
    """Wait for the `settings.cycles` cycles of a swarm that has just started, and finish as `run_cycles` does.

    Without a limit, follow the swarm until a signal or `tradetui stop` ends it, which is then no error.
    """
    session = started.session
    cycles = settings.cycles
    status = session.read_swarm()
    began_s = time.time() if status is None else status.started_ns / 1e9
    # Imported here, so that the swarm starts during the import.
    from core.observe.client.client import SwarmClient
    from core.observe.recorder.notify.last_word import report_end
    from core.observe.recorder.process import complete_recording

    interrupted = asyncio.Event()
    is_ordered = False

    def interrupt(number: signal.Signals) -> None:
        nonlocal is_ordered
        is_ordered = number is signal.SIGINT  # A machine that shuts down sends SIGTERM, and nothing restarts the bot.
        interrupted.set()

    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, interrupt, number)
    client = SwarmClient(session, owns_swarm=True, keep_cycles=cycles + 100)
    try:
        await client.connect()
        work = asyncio.create_task(_trade(client, started, cycles, began_s, console))
        stop = asyncio.create_task(interrupted.wait())
        await asyncio.wait({work, stop}, return_when=asyncio.FIRST_COMPLETED)
        stop.cancel()
        if not work.done() and cycles:
            work.cancel()
            raise KeyboardInterrupt
        measured = await work if work.done() else None
        is_ordered = is_ordered or work.done()
        work.cancel()
        last = client.snapshot() if measured is None else measured.snapshot
    finally:
        remarks(console).print("stopping the swarm", style="dim")
        stopping_ns = time.time_ns()
        await client.close()
        await stop_session(session, is_ordered=is_ordered)
        await started.stop()
        if last_ending(session)[0] is Ending.CRASHED:  # This command may be the only survivor.
            await report_end(session, "its supervisor died", is_orphan=True)
        for line in read_exit_problems(session, stopping_ns):
            remarks(console).print(line, style="yellow", markup=False)
        for line in (*describe_left(session, int(began_s * 1e9)), *describe_undelivered(session)):
            remarks(console).print(line, markup=False)
    if measured is not None:
        _report_times(measured, settings, json_file, console)
        if settings.recording_mb_max:
            complete_recording(session, measured.snapshot, settings.recording_mb_max)
    elif last.results is not None:
        console.print("\n".join(trading_lines(last)), markup=False)
    return _report_strategies(last, session, console)


def _report_times(measured: RunOutcome, settings: Settings, json_file: Path | None, console: Console) -> None:
    result = result_of(measured, settings)
    console.print(summary_line(result))
    for line in (*promptness_lines(measured.cycles, settings), *trading_lines(measured.snapshot)):
        console.print(line, markup=False)
    for line in fit_summary(measured.snapshot):
        console.print(line, markup=False)
    if len(result["conditions"]) > 1:
        console.print("an operator changed the condition during this run; repeat the run", style="yellow")
    if warning := clock_warning(measured.snapshot):
        console.print(warning, style="yellow")
    if result["numpy_kernel_cycles"]:
        console.print(
            f"{result['numpy_kernel_cycles']} cycles ran on numpy while the kernels were being compiled, so the "
            "timings are not comparable; run again, or run tradetui doctor --warm first",
            style="yellow",
        )
    if json_file is not None:
        write_json(json_file, result)


def _report_strategies(snapshot: SwarmSnapshot, session: Session, console: Console) -> bool:
    """Print what the strategies wrote, and their hangs and failures. Return False if one failed."""
    told = [strategy for node in snapshot.nodes for strategy in node.strategies]
    for name in dict.fromkeys(strategy.name for strategy in told if strategy.printed_lines):
        text = f"{name} printed {max(each.printed_lines for each in told if each.name == name):,} lines"
        console.print(f"{text}: {session.directory / 'log'}/node-*.log", soft_wrap=True)
    for sentence in (*hang_summary(snapshot.hangs), *strategy_warnings(snapshot.nodes)):
        console.print(sentence, style="yellow", markup=False)
    faults = strategy_faults(snapshot.nodes)
    for sentence in faults:
        print_error(sentence, console)
    return not faults


async def _trade(
    client: SwarmClient, swarm: StartedSwarm, cycles: int, began_s: float, console: Console
) -> RunOutcome | None:
    """Wait for the cycles and show progress. Return None if a run without a limit was stopped.

    `began_s` is the Unix time at which the supervisor got the session.
    """
    from core.commands.launch.alert_lines import AlertLines  # Imported late, like the client.

    counts = (BarColumn(), MofNCompleteColumn(), TimeRemainingColumn()) if cycles else ()
    columns = (TextColumn("{task.description}", markup=False), *counts)
    with Progress(*columns, console=remarks(console), transient=True, auto_refresh=False) as progress:
        tracer = client.trace_slow_cycles()
        task = progress.add_task("starting", total=cycles or None)
        earlier = swarm.earlier or EarlierTotals()
        goal = CycleGoal(cycles, earlier=earlier.cycles)
        asked_s = 0.0
        alerts = AlertLines()
        first_bar = FirstBarNotice()
        checks = CheckNotices()
        stops = StopNotices()
        gpu = GpuNotices()
        errors = ProcessErrors(swarm.session, int(began_s * 1e9))
        while not goal.is_met(snapshot := client.snapshot()):
            if swarm.supervisor.poll() is not None or client.run_state is RunState.FAILED:
                end = read_end(swarm.session)
                reason = end.cause if end is not None and end.cause else why_it_stopped(swarm.session)
                if not cycles and reason == RunState.STOPPED.value:
                    return None
                raise SessionError(early_end_text(reason, snapshot, cycles))
            now_ns = time.time_ns()
            for text in (*checks.lines(snapshot), *stops.lines(snapshot)):
                progress.console.print(text, markup=False)
            for text in (*first_bar.lines(snapshot, now_ns), *errors.lines(snapshot), *gpu.lines(snapshot)):
                progress.console.print(text, style="yellow", markup=False)
            for text in alerts.lines(snapshot, now_s=time.monotonic(), now_ns=now_ns):
                progress.console.print(text, style="yellow", markup=False)
            if goal.look(snapshot) > earlier.cycles + cycles and time.monotonic() - asked_s > ASK_AGAIN_S:
                await client.trade_on(goal.cycles)
                asked_s = time.monotonic()
            progress.update(task, completed=len(snapshot.cycles), description=_doing(client, snapshot), refresh=True)
            await QUIET.sleep(POLL_S)
        progress.update(task, completed=cycles)
    await asyncio.gather(_settle(client, earlier), tracer.finish())
    snapshot = _without_earlier_orders(client.snapshot(), earlier)
    for text in checks.lines(snapshot):  # A short run can end before the followers have reported.
        remarks(console).print(text, markup=False)
    records = snapshot.cycles[:cycles]
    # The records carry this machine's Unix time.
    return RunOutcome(snapshot, records, max(0.0, records[0].started_ns / 1e9 - began_s))


def early_end_text(reason: str, snapshot: SwarmSnapshot, cycles: int) -> str:
    """Explain why a run ended before its `cycles`. `reason` is the result of `why_it_stopped`."""
    if reason == RunState.STOPPED.value:
        return f"the swarm was stopped after {len(snapshot.cycles):,} of {cycles:,} cycles"
    last = dict.fromkeys(event.text for event in snapshot.events[-3:])  # Several nodes may report the same.
    return "\n".join([f"the swarm stopped: {reason}", *last])


def _doing(client: SwarmClient, snapshot: SwarmSnapshot) -> str:
    if snapshot.trading != "active":
        return f"trading is {snapshot.trading}"
    if (fit := awaited_fit(snapshot)) is not None:
        return fit.text
    if (left_s := next_bar_s(snapshot, time.time_ns()) or 0.0) >= 1:
        return f"next bar in {age(left_s)}"
    if not snapshot.cycles:
        return client.phase or "starting"
    return ", ".join(["trading", *CaptionKind.NUMPY_KERNELS.among(snapshot.captions)])


def _without_earlier_orders(snapshot: SwarmSnapshot, earlier: EarlierTotals) -> SwarmSnapshot:
    """Return the snapshot with the order counts of this start. They are 0 while the gateway has not reported."""
    return replace(
        snapshot,
        orders_sent_total=max(0, snapshot.orders_sent_total - earlier.orders_filled - earlier.orders_unfilled),
        orders_filled_total=max(0, snapshot.orders_filled_total - earlier.orders_filled),
        orders_rejected_total=max(0, snapshot.orders_rejected_total - earlier.orders_unfilled),
    )


async def _settle(client: SwarmClient, earlier: EarlierTotals) -> None:
    """Wait until no order is under way, so that the totals are final."""
    deadline = time.monotonic() + SETTLE_S
    quiet_since = None
    last = None
    was_booked = False
    while time.monotonic() < deadline:
        snapshot = _without_earlier_orders(client.snapshot(), earlier)
        totals = (snapshot.orders_sent_total, snapshot.orders_filled_total, snapshot.orders_rejected_total)
        decided = sum(record.orders_sent for record in snapshot.cycles)
        is_booked = _is_booked(snapshot)
        settled = is_booked and (totals[0] > 0 or not decided) and totals[0] == totals[1] + totals[2]
        if settled and totals[0] == decided and snapshot.results is not None:
            return
        if is_booked and not was_booked:
            was_booked = True
            client.ask_gateway_to_report()
        # The gateway may have denied some orders, so only a pause shows that it has reported all the others.
        if totals == last and settled:
            quiet_since = quiet_since or time.monotonic()
            if time.monotonic() - quiet_since > 4 * POLL_S:
                return
        else:
            quiet_since = None
        last = totals
        await asyncio.sleep(SETTLE_POLL_S)


def _is_booked(snapshot: SwarmSnapshot) -> bool:
    """Return whether the reported results include the last cycle and the fills of all orders."""
    results = snapshot.results
    return results is None or (not results.orders_open and all(results.step >= c.step for c in snapshot.cycles[-1:]))


def result_of(measured: RunOutcome, settings: Settings) -> dict[str, Any]:
    """Return the JSON result of a run. `wall_s` covers the cycles and excludes start-up."""
    cycles = measured.cycles
    wall_s = sum(record.wall_ms for record in cycles) / 1e3
    fills = summarise_fills(cycles)
    gains = span_gains(cycles, settings.model_dump())
    return {
        "cycles": len(cycles),
        "wall_s": wall_s,
        "startup_s": measured.startup_s,
        "numpy_kernel_cycles": sum(record.numpy_kernels > 0 for record in cycles),
        "cycles_per_s": len(cycles) / wall_s if wall_s else 0.0,
        "toggles": parse_toggles(settings.toggles).as_dict(),
        "settings": {**settings.model_dump(), "captions": list(measured.snapshot.captions)},
        "machine": {**machine(), "span_timer_cost_ns": timer_cost_ns()},
        "spans": {name: span | gains[name].as_json() for name, span in span_summary(cycles).items()},
        "untimed_ms": sum(record.untimed_ms for record in cycles),
        **processor_totals(cycles),
        "slow_cycles": slow_cycles_json(
            each for each in measured.snapshot.traced or () if each.cycle <= cycles[-1].cycle
        ),
        "consensus": {
            "rounds": sum(record.rounds for record in cycles),
            "messages": sum(record.messages for record in cycles),
            "datagrams": sum(record.datagrams for record in cycles),
            "bytes": sum(record.bytes_on_wire for record in cycles),
        },
        "decisions": {
            "committed": sum(record.decisions_committed for record in cycles),
            "denied": sum(record.decisions_denied for record in cycles),
        },
        "orders": {
            "sent": measured.snapshot.orders_sent_total,
            "filled": measured.snapshot.orders_filled_total,
            "rejected": measured.snapshot.orders_rejected_total,
            "denied": sum(record.decisions_denied for record in cycles),
            "expired": 0 if fills is None else fills.expired,
            "waiting": 0 if fills is None else fills.waiting,
        },
        "conditions": dict(Counter(record.condition.value for record in cycles)),
        "fill_latency_ms": _fill_latency(fills),
        "pace": _pace(cycles, settings),
        **_trading(measured.snapshot),
        "hangs": hangs_json(measured.snapshot.hangs),
    }


def _fill_latency(fills: FillSummary | None) -> dict[str, float | None]:
    if fills is None:
        return {"p50": None, "p99": None, "mean": None}
    return {"p50": fills.p50_ms, "p99": fills.p99_ms, "mean": fills.mean_ms}


def _pace(cycles: Sequence[CycleRecord], settings: Settings) -> dict[str, Any] | None:
    pace = summarise_pace(cycles)
    if pace is None:
        return None
    return {
        "wanted_steps_per_s": 1.0 / seconds_per_step(settings.pace),
        "steps_per_s": pace.steps_per_s,
        "late_ms": {"p50": pace.late_p50_ms, "p99": pace.late_p99_ms, "last": pace.late_last_ms},
    }


def promptness_lines(cycles: Sequence[CycleRecord], settings: Settings) -> list[str]:
    """Describe the time to the fill and, under a pace, the rate that was reached."""
    lines = []
    if (fills := summarise_fills(cycles)) is not None:
        lines.append(f"time to the fill: median {duration(fills.p50_ms)}, p99 {duration(fills.p99_ms)}")
        if fills.lost:
            lines.append(
                f"of {fills.orders:,} orders, {fills.expired:,} expired before they reached the venue and "
                f"{fills.waiting:,} had no known end; each counts with at least its lifetime"
            )
        if fills.expired:
            lines.append(
                f"orders expire after about {settings.order_lifetime_s:g} s; if the venue is slow, raise "
                "order_lifetime_s or orders_in_flight"
            )
    if (pace := summarise_pace(cycles)) is not None:
        lines.append(
            f"pace {settings.pace}: reached {pace.steps_per_s:.3g} steps per second; the median step was "
            f"{duration(pace.late_p50_ms)} late, and the last {duration(pace.late_last_ms)}"
        )
    return lines


def _trading(snapshot: SwarmSnapshot) -> dict[str, Any]:
    results = snapshot.results
    out = [each.as_dict() for each in instruments_out(snapshot)]
    live = {"clock_skew_ms": worst_skew(snapshot), "instruments_not_traded": out}
    return {
        **(live if any(node.market for node in snapshot.nodes) else {}),
        "final_equity": snapshot.equity,
        "max_drawdown": None if results is None else results.drawdown_fraction,
        "max_drawdown_is_exact": results is not None and results.is_drawdown_exact,
        "changes": {**changes_to_dict(snapshot.changes), "complete": snapshot.are_changes_complete},
    }


def trading_lines(snapshot: SwarmSnapshot) -> list[str]:
    """Describe the result of the trading, and every reason for which a trade was changed."""
    results, lines = snapshot.results, []
    if results is not None:
        drawdown = f"{format_amount(results.drawdown, snapshot.equity)} ({results.drawdown_fraction:.2%})"
        lines.append(f"equity {format_amount(snapshot.equity, snapshot.equity)}; largest drawdown {drawdown}")
        if not results.is_drawdown_exact:
            lines.append("the drawdown leaves out steps that the nodes missed; `tradetui pnl` includes them")
        if results.orders_open:
            lines.append(f"{results.orders_open:,} orders had not ended; `tradetui pnl` includes their later fills")
    lines += [each.sentence() for each in snapshot.changes]
    if not snapshot.are_changes_complete:
        lines.append(INCOMPLETE)
    elif not snapshot.changes:
        lines.append("no trade was cut, vetoed, denied or unfilled")
    return lines


def summary_line(result: dict[str, Any]) -> str:
    orders = result["orders"]
    unfilled = f", {orders['rejected']} unfilled" if orders["rejected"] else ""
    pace = f"in {result['wall_s']:.2f} s: {result['cycles_per_s']:.1f} cycles/s"
    if result["settings"].get("market"):  # A live market sets the pace, so the cycle time says more.
        pace = f"of {1e3 * result['wall_s'] / max(1, result['cycles']):.0f} ms each"
    return (
        f"{result['cycles']} cycles {pace}, "
        f"{result['decisions']['committed']} decisions, {orders['filled']} of {orders['sent']} orders filled{unfilled}"
    )
