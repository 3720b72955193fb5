"""Gateways under faults, judged by the exchange's own record (`core.lab.simulation`)."""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
import sys
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from rich.console import Console

from core.lab.sim_command.running import replay, simulate
from core.lab.simulation.faults import Faults
from core.lab.simulation.runs import GATEWAY_KINDS, run_gateway_seed, run_gateway_seeds
from tests.support.simulation.gateway_mutations import MUTATIONS, STOPS, Mutation, cut_power_after_next_order

pytestmark = pytest.mark.slow

SEARCHED_KINDS = ("gateways, no standby", "gateways, a standby")
RUNS_MAX = 300
FAULTS = {
    *("lost journals", "restored journals", "damaged journals", "frozen gateways", "duplicate gateways"),
    *("power cuts", "lost last writes", "delayed requests", "wrong clocks", "kill switches"),
    *("lying leaders", "leaders lost between commit and opinions", "forgotten opinions"),
    *("batches judged again", "fees in the base asset", "fees in a third asset", "deposits", "withdrawals"),
    *("trades by hand", "actions by hand during a halt", "actions by hand without a gateway"),
}
STOP_RACES = {
    *("cancels for a sale", "cancels for a new stop", "refused cancels", "slow cancels", "cancels by hand"),
    *("triggers during a cancel", "triggers during a purchase", "triggers without a gateway"),
    *("stops inherited", "takeovers during a cancel", "lost journals", "frozen gateways", "kill switches"),
    *("refused stops", "stops that expire with a remainder", "touches of a watched level"),
    *("lost responses to cancels", "stops with unknown outcome", "stops with late or lost events"),
    *("stale lookups of stops", "accounts with coins kept aside"),
}
RARE_STOP_RACES = {
    *("triggers during a halt", "triggers before the log knew that the stop rests"),
    *("stops that would trigger at once", "lost responses to stops"),
    *("stops withdrawn by an operator", "stops withdrawn by the strategy"),
}


def fails_only_with(mutation: Mutation, run: int) -> bool:
    """Return whether a run shows the planted bug and passes without it. Runs alternate between the kinds."""
    kind, seed = (mutation.kind, run) if mutation.kind else (SEARCHED_KINDS[run % 2], run // 2)
    with pytest.MonkeyPatch.context() as patch:
        mutation.plant(patch)
        error = run_gateway_seed(kind, seed)[1]
    is_found = error.startswith(tuple(f"BrokenPromiseError: {each}" for each in mutation.violations))
    return is_found and run_gateway_seed(kind, seed)[1] == ""


def test_a_few_seeds_inject_every_fault_and_keep_every_promise(tmp_path: Path) -> None:
    output = io.StringIO()
    seeds = 18 * len(GATEWAY_KINDS)
    assert simulate("gateways", seeds, 0, 0, 1, tmp_path / "sim.json", Console(file=output)), output.getvalue()
    results = json.loads((tmp_path / "sim.json").read_text())
    assert [name for name in STOP_RACES if not results["kinds"][STOPS]["counts"].get(name)] == []
    counts = results["total"]["counts"]
    assert {
        *FAULTS,
        "takeovers",
        "takeovers by another gateway",
        "orders",
        "fills",
        "orders vetoed after the commit",
    } <= {name for name, count in counts.items() if count}


@pytest.mark.parametrize(("kind", "seed"), [("gateways, a standby", 130), ("gateways, single round", 182)])
def test_a_gateway_recovers_from_a_journal_whose_schema_is_not_valid_text(kind: str, seed: int) -> None:
    assert run_gateway_seed(kind, seed)[1] == ""


@pytest.mark.parametrize("seed", [10_151, 10_282, 10_381])
def test_a_successor_books_a_change_by_hand_within_two_intervals(seed: int) -> None:
    assert run_gateway_seed("gateways, shared account", seed)[1] == ""


def test_a_leader_does_not_wait_for_a_response_on_a_lost_link() -> None:
    assert run_gateway_seed("gateways, single round", 10_788)[1] == ""


def test_the_gateway_refuses_a_reversal_beyond_a_lowered_limit() -> None:
    assert run_gateway_seed("gateways, a standby", 20_130)[1] == ""


def test_a_replaced_gateway_closes_while_it_cancels_a_foreign_order() -> None:
    assert run_gateway_seed("gateways, single round", 30_604)[1] == ""


def test_a_gateway_that_missed_a_resume_does_not_cancel_the_stops_placed_since() -> None:
    assert run_gateway_seed(STOPS, 602)[1] == ""


def test_a_halt_that_a_flatten_has_overtaken_still_reaches_the_log() -> None:
    assert run_gateway_seed(STOPS, 1_704)[1] == ""


def test_an_exit_signed_on_a_host_whose_clock_is_ahead_blocks_nothing_after_a_failover() -> None:
    assert run_gateway_seed(STOPS, 846)[1] == ""


@pytest.mark.prove
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("kind", GATEWAY_KINDS)
def test_many_seeds_keep_every_promise(kind: str) -> None:
    tally = run_gateway_seeds(kind, 0, 2_500)
    assert [(each.seed, each.error) for each in tally.violations] == []
    if kind == STOPS:
        assert [name for name in STOP_RACES | RARE_STOP_RACES if tally.counts[name] < 10] == []


@pytest.mark.prove
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("kind", GATEWAY_KINDS)
def test_power_cuts_between_an_order_and_its_sync_break_no_promise(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    inject = Faults.inject

    def add_power_cut(faults: Faults) -> None:
        cut_power_after_next_order(faults)
        if faults._world.disk_chance.random() < 0.5:
            inject(faults)
        else:
            faults._cut_power()

    monkeypatch.setattr(Faults, "inject", add_power_cut)
    tally = run_gateway_seeds(kind, 0, 300)
    print({name: tally.counts[name] for name in ("power cuts", "lost last writes", "orders", "fills")})
    assert [(each.seed, each.error) for each in tally.violations] == []
    assert tally.counts["lost last writes"] >= 10


@pytest.mark.parametrize("name", MUTATIONS)
def test_the_simulation_fails_without_a_safeguard(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A change to the product can make another seed the first to fail, so the search goes on from the known one."""
    mutation = MUTATIONS[name]
    mutation.prepare(monkeypatch)
    runs = range(mutation.known_run, mutation.known_run + RUNS_MAX)
    found = next((run for run in runs if fails_only_with(mutation, run)), None)
    assert found is not None, f"none of {RUNS_MAX} runs shows the bug"
    if found != mutation.known_run:
        warnings.warn(f"set known_run of {name!r} to {found}, so that the search ends at once", stacklevel=1)


def test_a_violation_prints_the_command_that_repeats_it(monkeypatch: pytest.MonkeyPatch) -> None:
    MUTATIONS["a doubt ends at the first lookup that finds nothing"].plant(monkeypatch)
    monkeypatch.setattr(
        "core.lab.sim_command.running.ProcessPoolExecutor", lambda jobs, initializer: ThreadPoolExecutor(1)
    )
    output = io.StringIO()
    assert not simulate("gateways", 12, 0, 0, 1, None, Console(file=output))
    command = re.search(r'tradetui sim --replay (\d+) --kind "(.+)"\n', output.getvalue())
    assert command is not None
    assert not replay(command[2], int(command[1]), 0, Console(file=output))


def test_a_seed_repeats_exactly_in_another_process() -> None:
    runs = [*(("gateways, a standby", seed) for seed in range(6)), (STOPS, 0)]
    script = (
        "from core.lab.simulation.runs import run_gateway_seed\n"
        f"for run in {runs}: print(run_gateway_seed(*run)[0].world.trace)"
    )
    other = subprocess.run(
        [sys.executable, "-c", script],
        capture_output=True,
        text=True,
        check=True,
        env=os.environ | {"PYTHONHASHSEED": "7"},
    )
    here = [str(run_gateway_seed(*run)[0].world.trace) for run in runs]
    assert other.stdout.splitlines() == here


def test_a_simulation_leaves_no_open_files() -> None:
    run_gateway_seed("gateways, a standby", 0)
    before = psutil.Process().num_fds()
    run_gateway_seeds("gateways, a standby", 1, 5)
    assert psutil.Process().num_fds() <= before
