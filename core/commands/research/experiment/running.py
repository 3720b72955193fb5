"""Runs interleaved experiments on a running or a temporary swarm, and prints their results."""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import replace
from math import isfinite
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn

from core.commands.launch.start import new_session, start_swarm
from core.model.conditions import Condition
from core.model.node_status import own_switches
from core.model.phase import RunState
from core.model.text.plain_text import duration_change
from core.model.toggles import BASELINE, SWITCH_OF_KEY, TOGGLE_KEYS, toggle_hint, with_keys
from core.observe.analysis.designs import Design, pair_design, toggle_design
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState, state_of, to_dict, with_captions
from core.observe.analysis.experiment_run import run_experiment
from core.observe.analysis.interleaved import REPLICATES_MIN, InterleavedExperiment, Plan
from core.observe.analysis.ratios import ratio_text
from core.observe.analysis.rhythm import BLOCK_CYCLES_MAX, swarm_plan, trading_period
from core.observe.analysis.statistics import under
from core.observe.analysis.what_if import what_if
from core.observe.client.client import SwarmClient
from core.observe.client.other_load import measuring_other_load
from core.observe.report.experiment_words import (
    condition_hint,
    effect_text,
    fill_clause,
    fill_words,
    processor_words,
    progress_lines,
)
from core.session.process.consoles import remarks
from core.session.process.output_file import write_json
from core.session.process.termination import cancelled_by_sigterm
from core.session.settings import Settings
from core.session.store import Session, SessionError, machine
from core.session.store.attendance import Attendance

FIRST_CYCLES = 30
"""Cycles to wait for before an experiment, because the projected gain is computed from their timings."""
START_TIMEOUT_S = 180.0
RHYTHM_TIMEOUT_S = 10.0
"""Longest further wait for enough orders to tell how often the strategy trades."""


def experiment_keys(word: str, settings: Settings) -> str:
    """Return the keys of the experiment that `word` names: `batching,parallel_orders` gives `bp`.

    Raises ValueError if no swarm with `settings` could run the experiment.
    """
    if word == "aa":
        return word
    if "=" in word:
        raise ValueError(
            f"{word!r}: an experiment compares a toggle's current value with its next one; name only the toggle, and "
            "set the current value with --toggles"
        )
    parts = [{"baseline": "0", "optimised": "9"}.get(part, part) for part in with_keys(word).split(",")]
    known = {key for key in TOGGLE_KEYS if settings.strategy or key not in SWITCH_OF_KEY}
    for part in parts:
        if part in SWITCH_OF_KEY and part not in known:
            raise ValueError(f"the toggle key `{part}` is reserved for a strategy's own switch; add --strategy FILE")
        if not set(part) <= known:
            raise ValueError(f"there is no toggle {part!r}; {toggle_hint(part)}")
    keys = "".join(parts)
    toggle_design(BASELINE, tuple(keys))  # refuses repeated keys and too many keys
    return keys


async def run_experiments(
    settings: Settings,
    session: Session | None,
    experiments: list[str],
    replicates_max: int | None,
    json_file: Path | None,
    console: Console,
) -> bool:
    """Run `experiments` (keys such as `b` or `bp`, or `aa`) in order and print their results.

    Return True if any of them ended early. If `session` is None, a swarm is started with `settings` and stopped at the
    end. Even on cancellation or SIGTERM, the toggles are restored and the finished experiments are written to
    `json_file`. Raises SessionError if the swarm fails or on SIGTERM, and ValueError for keys that are not toggles.
    """
    states: list[ExperimentState] = []
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(cancelled_by_sigterm())
        own = session is None
        if session is None:
            session = new_session(settings, console=console)
            stack.push_async_callback(start_swarm(settings, owned=True, session=session).stop)
        else:
            stack.enter_context(Attendance(session).attending())
        client = SwarmClient(session, owns_swarm=own)
        stack.push_async_callback(client.close)
        await client.connect()
        if not own and session.is_remote():
            await client.must_reach()
        await _first_cycles(client)
        for keys in experiments:  # Validate the keys now: only the nodes know a strategy's switches.
            design_of(client, keys)
        if not own:  # Take control, so that the monitor that had it shows the new controller.
            remarks(console).print(await client.take_control(), style="dim")
        try:
            for keys in experiments:
                plan = await _plan(client, replicates_max)
                states.append(await _one(client, settings, keys, plan, console))
        finally:
            if json_file is not None and states:
                results = [to_dict(state) for state in states]
                write_json(json_file, {"machine": machine(), "settings": settings.model_dump(), "experiments": results})
    return any(state.failure for state in states)


async def _first_cycles(client: SwarmClient) -> None:
    deadline = time.monotonic() + START_TIMEOUT_S
    # The projection and the experiment both ignore cycles that ran before the kernels were compiled.
    while sum(not record.numpy_kernels for record in client.cycles) < FIRST_CYCLES:
        if client.run_state is RunState.FAILED or time.monotonic() > deadline:
            phase = client.phase or "the swarm does not respond"
            raise SessionError(
                f"the swarm has not completed {FIRST_CYCLES} cycles since its numerical kernels were compiled; its "
                f"status: {phase}"
            )
        await asyncio.sleep(0.1)


async def _plan(client: SwarmClient, replicates_max: int | None) -> Plan:
    deadline = time.monotonic() + RHYTHM_TIMEOUT_S
    while trading_period(client.cycles) is None:
        if len(client.cycles) > 3 * BLOCK_CYCLES_MAX or time.monotonic() > deadline:
            break
        await asyncio.sleep(0.1)
    plan = swarm_plan(client.cycles)
    if replicates_max is None:
        return plan
    return replace(plan, replicates_min=min(REPLICATES_MIN, replicates_max), replicates_max=replicates_max)


def design_of(client: SwarmClient, keys: str) -> Design:
    """Return the experiment design for `keys`. Raises ValueError for invalid keys.

    `aa` compares the current toggles with themselves, as a test of the method.
    """
    snapshot = client.snapshot()
    base, own = snapshot.toggles, [switch.key for switch in own_switches(snapshot.nodes)]
    if keys != "aa" and (missing := [key for key in keys if key in SWITCH_OF_KEY and key not in own]):
        raise ValueError(
            f"the toggle key `{missing[0]}` is reserved for a strategy's own switch, but the running strategy has no "
            "switch on that key: see docs/guides/strategy.md"
        )
    return pair_design(base, base) if keys == "aa" else toggle_design(base, tuple(keys))


async def _one(client: SwarmClient, settings: Settings, keys: str, plan: Plan, console: Console) -> ExperimentState:
    snapshot = client.snapshot()
    cycles = under(snapshot.cycles, snapshot.toggles, 200)
    design = design_of(client, keys)
    projection = what_if(cycles, settings.model_dump(), design.keys)
    experiment = InterleavedExperiment(design, plan, seed=snapshot.cycles_total)
    started_ns, captions = time.time_ns(), snapshot.captions
    switches = own_switches(snapshot.nodes)
    not_back: list[str] = []
    work = asyncio.create_task(run_experiment(client, experiment, not_back.append))
    try:
        with (
            measuring_other_load(client, experiment),
            Progress(
                TextColumn("{task.description}", markup=False), BarColumn(), console=remarks(console), transient=True
            ) as progress,
        ):
            task = progress.add_task(keys, total=1.0)
            while not work.done():
                state = state_of(experiment, projection, captions, started_ns, switches=switches)
                state = from_off_to_on(state, switches)
                progress.update(
                    task,
                    completed=state.replicates / max(1, state.replicates_expected),
                    description="\n".join(progress_lines(state, time.time_ns(), switches)),
                )
                await asyncio.wait({work}, timeout=0.2)
                captions = with_captions(captions, client.snapshot().captions)
        await work
    finally:
        if not work.done():
            # `asyncio.wait` leaves the task running. It must restore the toggles while the client is connected.
            work.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await work
            if not not_back:
                text = f"{keys}: stopped; the swarm runs under {design.cells[0].label()} again"
                remarks(console).print(text, style="yellow")
        for sentence in not_back:
            remarks(console).print(f"{keys}: {sentence}", style="yellow")
    if not_back:
        raise SessionError(
            f"after the experiment on {keys}, the toggles could not be restored, so no further experiment was started"
        )
    state = state_of(experiment, projection, captions, started_ns, time.time_ns(), switches)
    client.keep_experiment(to_dict(state))
    shown = from_off_to_on(state, switches)
    for line in lines_of(shown):
        console.print(line)
    if hint := condition_hint(shown, client.snapshot()):
        console.print(f"  in the monitor: {hint}")
    return state


def lines_of(state: ExperimentState) -> list[str]:
    if state.result is None:
        return [f"{state.label}: {state.failure}"]
    lines = [_line(state, each) for each in state.result.contrasts]
    for each in state.result.main_effects:
        name = "" if len(state.result.design.cells) == 2 else f"{each.contrast.name}, "
        lines.append(f"  {name}time to the fill: {fill_words(each.fills)}")
    if len(state.result.design.cells) > 2 and isfinite(state.projection.ratio):
        together = " ".join(state.keys)
        lines.append(f"  {together} changed together: at most {state.projection.ratio:.2f}× expected")
    if state.condition is not Condition.NONE:
        lines.append(f"  injected condition: {state.condition}")
    if (p99 := state.result.p99_ratio) is not None:
        times = duration_change(*state.result.p99_ms)
        lines.append(f"  p99: {ratio_text(p99)}  {times}")
    if state.result.processor is not None:
        lines.append("  " + "  ".join(processor_words(state.result.processor)))
        if note := state.result.processor.own_load_note("swarm"):
            lines.append(f"  {note}")
    if state.overload_warning:
        lines.append(f"  warning: {state.overload_warning}")
    if state.failure:
        lines.append(f"  ended early: {state.failure}")
    return lines


def _line(state: ExperimentState, each: Any) -> str:
    assert state.result is not None
    result = state.result
    name = state.label if len(result.design.cells) == 2 else each.contrast.name
    times = duration_change(*result.side_times_ms(each)) if each in result.main_effects else ""
    took_s = (state.ended_ns - state.started_ns) / 1e9
    # In a factorial design the projection covers all toggles together, so it applies to no single contrast.
    is_pair = len(result.design.cells) == 2 and isfinite(state.projection.ratio)
    expected = f"at most {state.projection.ratio:.2f}× expected; " if is_pair else ""
    fills = fill_clause(each.verdict, each.fills) if each in result.main_effects else ""
    return (
        f"{name}: {effect_text(each)}{fills}  {times}  "
        f"{expected}{result.cycles} cycles, {result.replicates} replicates, "
        f"{took_s:.0f} s"
    )
