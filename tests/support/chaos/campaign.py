"""Runs several seeds at once, and prints what became of them."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from core.session.process.kernel_compiling import all_compiled
from tests.support.chaos.run import Outcome, Plan, run
from tests.support.hosts.sandbox import in_sandbox


def run_campaign(plans: Sequence[Plan], folder: Path, jobs: int, *, keep: bool = False) -> list[str]:
    """Return a report on each seed that failed. Its logs stay below `folder`; with `keep`, those of every seed do."""
    if not all_compiled():
        subprocess.run([sys.executable, "-m", "kernels.warm"], check=True)
    failures: list[str] = []

    def run_one(plan: Plan) -> Outcome:
        logs = folder / f"{plan.mode}-{plan.seed}"
        logs.mkdir(parents=True)
        try:
            outcome = in_sandbox(run, plan, logs)
        except RuntimeError as error:
            outcome = Outcome(problems=[str(error)])
        text = f"{plan.mode} seed {plan.seed} {'FAILED' if outcome.problems else 'passed'}: {_figures([outcome])}"
        if outcome.problems:
            text = "\n  ".join([text, *outcome.problems, f"logs: {logs}", f"repeat: {plan.command()}"])
            failures.append(text)
        elif not keep:
            shutil.rmtree(logs)
        print(text, flush=True)
        return outcome

    with ThreadPoolExecutor(jobs) as pool:
        outcomes = list(pool.map(run_one, plans))
    for mode in dict.fromkeys(plan.mode for plan in plans):
        own = [outcome for plan, outcome in zip(plans, outcomes, strict=True) if plan.mode == mode]
        print(f"\n{mode}: {sum(not each.problems for each in own)} of {len(own)} seeds passed: {_figures(own)}")
        print(f"  fewest fills in a seed: {min(each.counts['fills'] for each in own)}")
        print(f"  faults: {_listed(sum((each.faults for each in own), Counter()))}")
        print(f"  deliberate halts: {_listed(sum((each.halts for each in own), Counter()))}")
    return failures


def _figures(outcomes: Sequence[Outcome]) -> str:
    names = ("orders", "fills", "doubled", "lost", "beyond limits", "actions by hand", "differences")
    counts = ", ".join(f"{sum(each.counts[name] for each in outcomes)} {name}" for name in names)
    return (
        f"{sum(each.faults.total() for each in outcomes)} faults, {counts}; "
        f"longest pause {max(each.pause_s for each in outcomes):.1f} s, "
        f"of one instrument {max(each.instrument_pause_s for each in outcomes):.1f} s; "
        f"longest silent difference {max(each.difference_s for each in outcomes):.1f} s; "
        f"{sum(each.processor_s for each in outcomes):.0f} s of CPU time"
    )


def _listed(counts: Counter[str]) -> str:
    return "; ".join(f"{name}: {count}" for name, count in counts.most_common()) or "none"
