"""Runs the chosen groups of `python -m tests.bench kernels`."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from core.lab.bench.harness import Rows, Run
from kernels.simd import INSTRUCTIONS
from tests.bench.kernels import dtw, pairs, peers, risk, sliding
from tests.bench.speed.start import start_rows


async def bench_kernels(
    run: Run, groups: Sequence[str], rounds: int, no_python: bool, aeon_python: Path | None
) -> Rows:
    versions = peers.versions()
    run.title = f"numerical kernels on one core, with {INSTRUCTIONS.name} vector instructions"
    run.settings = {
        "rounds": rounds,
        "groups": list(groups),
        "clock": "processor time of one thread",
        "peers": versions,
        "vectors": INSTRUCTIONS.name,
        "ours": "float32 batch, float64 pairs; peers float64",
    }
    async with peers.aeon_worker(aeon_python, versions) as aeon:
        sources: dict[str, Callable[[int], Rows]] = {
            "batch": lambda rounds: dtw.batch_rows(rounds, not no_python),
            "nearest": dtw.nearest_rows,
            "topk": dtw.topk_rows,
            "sliding": sliding.sliding_rows,
            "pair": lambda rounds: pairs.pair_rows(rounds, aeon),
            "path": pairs.path_rows,
            "start": start_rows,
            "risk": risk.risk_rows,
            "subsequence": pairs.subsequence_rows,
        }
        for group in groups:
            run.say(f"measuring {group}")
            async for rows in sources[group](rounds):
                run.settings["load_average"] = os.getloadavg()[0]
                yield rows
