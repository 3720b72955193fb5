"""Rows of the subject `kernels` for sliding windows: the gain from updating sums and envelopes incrementally."""

from __future__ import annotations

from itertools import cycle
from typing import Final

import numpy as np

from core.lab.bench.harness import Rows, timed
from core.lab.bench.rows import agree
from kernels.dtw import z_normalise
from kernels.dtw_sliding import slide, start_sliding
from kernels.dtw_topk import library_topk, pack_library
from tests.bench.kernels.timing import OURS, against_fastest
from tests.bench.kernels.windows import library_and_queries, panel_closes

STEPS: Final = 64
BAND: Final = 6
PATTERNS: Final = 1_000
NEIGHBOURS: Final = 32
CALLS: Final = 50


async def sliding_rows(rounds: int) -> Rows:
    """Yield µs per step for updating 20 sliding windows, alone and with a search of 1,000 patterns."""
    closes = panel_closes()
    library = pack_library(library_and_queries(STEPS, PATTERNS, 20)[0], BAND)
    live = start_sliding(np.ascontiguousarray(closes[:, :STEPS]), BAND)
    newest = [np.ascontiguousarray(closes[:, end]) for end in range(STEPS, STEPS + CALLS)]
    whole = [np.ascontiguousarray(closes[:, end - STEPS + 1 : end + 1]) for end in range(STEPS, STEPS + CALLS)]
    for came, anew in zip(newest, whole, strict=True):
        agree("dtw.sliding", slide(live, came).windows, z_normalise(anew), 2e-7)
    came_next, whole_next = cycle(newest), cycle(whole)

    def slid_search() -> None:
        slide(live, next(came_next))
        library_topk(live.windows, library, NEIGHBOURS, BAND, live.hulls)

    for name, ours, theirs in (
        ("ready", lambda: slide(live, next(came_next)), lambda: z_normalise(next(whole_next))),
        ("topk", slid_search, lambda: library_topk(z_normalise(next(whole_next)), library, NEIGHBOURS, BAND)),
    ):
        sides = {OURS: timed(ours, CALLS), "full normalisation": timed(theirs, CALLS)}
        yield [await against_fastest(f"dtw.sliding.{name}", rounds, sides)]
