"""Adds up the probe's stack samples, and writes them in pyinstrument's formats."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from core.model.loop import SpanTree, span_name
from core.model.program import SampledLine
from core.model.records import CycleRecord
from core.model.text.plain_text import plain
from core.observe.analysis.statistics import span_table
from core.observe.program import messages
from core.observe.program.cycles import MEANING_OF_ROLE
from core.timing.probe.agent.spans import Role
from core.timing.stacks import SEPARATOR

STACKS_MAX: Final = 20_000
LINES_MAX: Final = 40
LINE_SHARE_MIN: Final = 0.003
"""A line is reported from this share of all cycle time."""
_TOP: Final = SEPARATOR.join(("program", "<thread>", "0"))
"""An artificial root frame, because pyinstrument needs a single frame above all others."""

Stacks = Mapping[tuple[messages.Frame, ...], int]
"""Time in ns by stack, outermost frame first."""


class SampleTotals:
    """Sums the stack samples of the whole run. Recent samples alone could miss the work of a bot that mostly sleeps."""

    def __init__(self) -> None:
        self.inside: Counter[tuple[messages.Frame, ...]] = Counter()
        self.outside: Counter[tuple[messages.Frame, ...]] = Counter()
        self._spots: Counter[messages.Spot] = Counter()
        self._counts: Counter[bool] = Counter()
        """The number of sampled stacks, by whether they were inside a cycle."""

    def add(self, samples: messages.Samples) -> None:
        for spot, ns in samples.spots_ns:
            if spot in self._spots or len(self._spots) < STACKS_MAX:
                self._spots[spot] += ns
        for stack in samples.stacks:
            totals, frames = self.inside if stack.inside else self.outside, stack.frames
            # If the table is full, attribute a new stack to its longest known prefix.
            while len(totals) >= STACKS_MAX and frames and frames not in totals:
                frames = frames[:-1]
            if frames and stack.weight_ns:
                totals[frames] += stack.weight_ns
                self._counts[stack.inside] += stack.count

    def stacks(self) -> Stacks:
        """Return a copy of the samples taken inside cycles or, if there are none, of all other samples."""
        return dict(self.inside or self.outside)

    @property
    def sample_count(self) -> int:
        """The number of samples that `stacks` sums up."""
        return self._counts[bool(self.inside)]

    def lines(self, stages: Collection[str]) -> tuple[SampledLine, ...]:
        """Return the lines of `stages` with the most own time, the largest first."""
        spots: Counter[tuple[str, int, str]] = Counter()
        totals: Counter[str] = Counter()
        for spot, ns in self._spots.items():
            name, callee = spot.function.name, spot.callee.name if spot.callee else ""
            if name in stages and (callee not in stages or callee == name):  # The callee may have become a stage since.
                spots[name, spot.line, callee] += ns
                totals[name] += ns
        return tuple(
            SampledLine(span_name(name), line, callee and span_name(callee), ns / totals[name])
            for (name, line, callee), ns in spots.most_common(LINES_MAX)
            if ns > LINE_SHARE_MIN * totals.total()
        )

    def outside_stages(self, stages: Collection[str]) -> Counter[str]:
        """Return the sampled cycle time outside all `stages`, in ns, keyed by the function that the cycle called.

        The key is "" for the cycle's own lines, which include its comprehensions and its calls of compiled code.
        """
        totals: Counter[str] = Counter()
        for frames, ns in self.inside.items():
            if not any(frame.name in stages for frame in frames[1:]):
                totals[next((frame.name for frame in frames[1:] if not frame.name.endswith(">")), "")] += ns
        return totals


def scaled_to_stages(stacks: Stacks, cycles: Sequence[CycleRecord], tree: SpanTree, removed: Collection[str]) -> Stacks:
    """Give each stage the share of the sampled time that it has of `cycles`. The samples only divide each stage.

    Samples alone would split an instant evenly among concurrent stages, while the timers give it to the stage that the
    cycle waits for. `removed` are the stages that are no longer timed.
    """
    rows = span_table(cycles, tree).rows
    shares = {row.name: row.exclusive_share for row in rows[1:-1]}
    by_stage: defaultdict[str, dict[tuple[messages.Frame, ...], int]] = defaultdict(dict)
    for frames, ns in stacks.items():
        names = (span_name(frame.name) for frame in reversed(frames))
        for name in (*filter(shares.__contains__, names), tree.root):
            by_stage[name][frames] = ns
            if name not in removed:  # The time of a removed stage has since counted as its caller's.
                break
    shares[tree.root] = rows[-1].exclusive_share
    for name in reversed(tree.family(tree.root)[1:]):
        is_marked = tree[name].meaning == MEANING_OF_ROLE[Role.MARKED]
        if is_marked and name not in by_stage:  # A sample does not show which block is open in the cycle's own thread.
            around = next(each for each in tree.ancestors(name) if each in shares)
            shares[around] += shares.pop(name)
    total_ns = sum(stacks.values())
    scaled: Counter[tuple[messages.Frame, ...]] = Counter()
    for name, share in shares.items():
        parts = by_stage.get(name) or {_unsampled_stack(name, stacks, tree): 1}
        factor = share * total_ns / sum(parts.values())
        scaled.update({frames: round(factor * ns) for frames, ns in parts.items()})
    return +scaled


def _unsampled_stack(stage: str, stacks: Stacks, tree: SpanTree) -> tuple[messages.Frame, ...]:
    """Return a stack that ends in a stage which has no samples of its own, such as a job in another process."""
    for frames in stacks:
        for depth, frame in enumerate(frames):
            if frame.name == stage:
                return frames[: depth + 1]
    span = tree[stage]
    callers = _unsampled_stack(span.parent, stacks, tree) if span.parent else ()
    return (*callers, messages.Frame(stage, span.file, span.line))


async def profile_files(
    totals: SampleTotals, cycles: Sequence[CycleRecord], *, tree: SpanTree, removed: Collection[str], description: str
) -> dict[str, bytes]:
    """Render the samples as profile files, by file name; empty without samples. Raises ValueError.

    The profile gets its stages' shares, and its CPU utilisation, from `cycles`.
    """
    from core.observe.client.profile_rendering import render_in_child

    stacks = totals.stacks()
    if not stacks:
        return {}
    if totals.inside and cycles:
        stacks = await asyncio.to_thread(scaled_to_stages, stacks, cycles, tree, tuple(removed))
    measured = [record for record in cycles if record.cpu_ms is not None]
    wall_ms = sum(record.wall_ms for record in measured)
    if totals.inside and wall_ms:
        cpu_share = sum(record.cpu_ms or 0.0 for record in measured) / wall_ms
    else:
        cpu_share = 0.0
        description += " (CPU time not measured)"
    return await render_in_child(await asyncio.to_thread(_packed, stacks, description, totals.sample_count, cpu_share))


def _packed(stacks: Stacks, description: str, sample_count: int, cpu_share: float) -> bytes:
    from pyinstrument.session import Session as ProfileSession

    from core.observe.client.profile_rendering import pack_session

    records = [([_TOP, *map(_identifier, frames)], ns / 1e9) for frames, ns in stacks.items()]
    seconds = [each for _, each in records]
    session = {
        "frame_records": records,
        "start_time": time.time() - sum(seconds),
        "duration": sum(seconds),
        "min_interval": 0.0025,
        "max_interval": 0.05,
        "sample_count": sample_count,
        "start_call_stack": [_TOP],
        "target_description": description,
        "cpu_time": cpu_share * sum(seconds),
        "sys_path": sorted({_import_root(frame) for frames in stacks for frame in frames} - {""}),
        # Files, not folders: the user's code may lie below a library's folder, or be the installed "framework".
        "sys_prefixes": sorted(
            {plain(each.file) for frames in stacks for each in frames if each.origin in ("library", "stdlib")} - {""}
        ),
    }
    return pack_session(ProfileSession.from_json(session))


def _identifier(frame: messages.Frame) -> str:
    return SEPARATOR.join((plain(frame.name.rpartition(":")[2]) or "?", plain(frame.file), str(frame.line)))


def _import_root(frame: messages.Frame) -> str:
    """Return the folder from which a frame's module was imported; pyinstrument shortens paths by it."""
    package = frame.name.partition(":")[0].replace(".", "/")
    return plain(frame.file.rpartition(f"/{package}")[0])
