"""What each key gained on a real swarm of four nodes on two cores, in 22 combinations of toggles and conditions.

In each combination, blocks of the base setting and of each candidate key alternated for about 15 s. A block lasted at
least two cycles and 0.35 s after its warm-up. `is_tuned` marks the eight on which the adviser's model was tuned.
"""

from __future__ import annotations

import json
import lzma
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np

from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.records import SwarmSnapshot
from core.model.toggles import parse_toggles
from tests.support.tui.fixtures import FakeSession


@cache
def combinations() -> dict[str, Any]:
    """Return the measurements by `TOGGLES@CONDITION`.

    `cycle_ms` and `fill_ms` hold the mean of each block by key; the key of the base setting is empty.
    """
    return json.loads(lzma.decompress(Path(__file__).with_name("key_gains.json.xz").read_bytes()))


def measured_gain(name: str, key: str, figure: str = "cycle_ms") -> float:
    blocks = combinations()[name][figure]
    return float(np.mean(blocks[""]) / np.mean(blocks[key]))


def snapshot_of(name: str, **changes: Any) -> SwarmSnapshot:
    """Return a snapshot with the measured cycles of the base setting in time order. `changes` apply to each cycle."""
    toggles, condition = name.split("@")
    snapshot = FakeSession(cycles=1, toggles=parse_toggles(toggles)).snapshot()
    now_ns = snapshot.taken_ns
    cycles = []
    for number, values in enumerate(combinations()[name]["cycles"], 1):
        record = replace(
            snapshot.cycles[0],
            cycle=number,
            started_ns=now_ns,
            condition=Condition[condition],
            order_times=OrderTimes(tuple(values["filled_ms"]), tuple(values["unfilled_ms"])),
            **{field: values[field] for field in ("wall_ms", "untimed_ms", "orders_sent")},
            **{field: np.array(values[field]) for field in ("count", "inclusive_ms", "exclusive_ms")},
        )
        cycles.append(replace(record, **changes))
        now_ns += round(record.wall_ms * 1e6)
    return replace(
        snapshot,
        cycles=tuple(cycles),
        taken_ns=now_ns,
        condition=Condition[condition],
        settings={"pattern_count": 1_000},
    )
