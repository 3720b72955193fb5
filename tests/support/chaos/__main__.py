"""Run swarms on several hosts through seeded schedules of faults, and judge them by the exchange's record."""

from __future__ import annotations

import argparse
import signal
import sys
import tempfile
from pathlib import Path

from tests.support.chaos.campaign import run_campaign
from tests.support.chaos.run import Plan
from tests.support.chaos.schedule import actions, schedule
from tests.support.hosts.market import SYMBOLS
from tests.support.hosts.sandbox import why_unavailable


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.support.chaos", description=__doc__)
    parser.add_argument("--seeds", type=int, nargs="+", default=range(1, 11), metavar="N", help="default: 1 to 10")
    parser.add_argument("--modes", nargs="+", choices=("bft", "raft"), default=("bft", "raft"), help="default: both")
    parser.add_argument("--seconds", type=float, default=Plan.length_s, help="length of each schedule")
    parser.add_argument("--gap", type=float, default=Plan.gap_s, help="mean seconds between the starts of two faults")
    parser.add_argument("--jobs", type=int, default=1, help="number of seeds that run at once")
    parser.add_argument("--keep", action="store_true", help="keep the logs of seeds that pass, too")
    parser.add_argument("--list", action="store_true", help="print the schedules instead of running them")
    arguments = parser.parse_args()
    plans = [Plan(seed, mode, arguments.seconds, arguments.gap) for seed in arguments.seeds for mode in arguments.modes]
    if arguments.list:
        for plan in plans:
            faults = schedule(plan.seed, plan.mode, plan.length_s, plan.gap_s)
            for fault in sorted([*faults, *actions(plan.seed, faults, len(SYMBOLS))], key=lambda each: each.start_s):
                print(f"{plan.mode} seed {plan.seed} at {fault.start_s:5.1f} s: {fault}")
        return 0
    if reason := why_unavailable():
        parser.error(reason)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # the sandboxes end with this process
    folder = Path(tempfile.mkdtemp(prefix="tradetui-chaos-"))
    print(f"logs are written to {folder}", flush=True)
    failures = run_campaign(plans, folder, arguments.jobs, keep=arguments.keep)
    if not any(folder.iterdir()):
        folder.rmdir()
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
