"""Builds and reads profiles of the swarm's cycle."""

from __future__ import annotations

import json
import zlib
from collections import Counter
from pathlib import Path

import msgspec

from core.model.toggles import BASELINE
from core.observe.client.profile.gathered import SUMMARY_FIELD, ProfileSummary, summary_of
from core.timing.profile.messages import EMPTY_STACK, ROW, ProcessSamples
from core.timing.stacks import Level, stacks

MS = 1_000_000
ROOT = "/opt/site-packages/_tradetui/"
LOOP = ["MainThread\x00<thread>\x001", "run\x00/usr/lib/asyncio/runners.py\x0086\x01cRunner"]


def frame(place: str) -> str:
    """Return the identifier of `FILE:FUNCTION`. A relative file is one of tradetui's."""
    file, _, function = place.partition(":")
    return "\0".join((function, file if file.startswith(("/", "<")) else ROOT + file, "7"))


def packed_samples(loop=(), workers=()) -> bytes:
    """Pack samples, each (start in ms, end in ms, CPU time in ms, the places of its stack)."""
    frames: list[str] = []
    links: list[tuple[int, int]] = []

    def row(start_ms, end_ms, cpu_ms, places) -> bytes:
        number = EMPTY_STACK
        for identifier in (*LOOP, *map(frame, places)):
            links.append((number, len(frames)))
            frames.append(identifier)
            number = len(links) - 1
        return ROW.pack(round(end_ms * MS), round((end_ms - start_ms) * MS), round(cpu_ms * MS), number)

    rows = [b"".join(row(*sample) for sample in samples) for samples in (loop, workers)]
    return zlib.compress(msgspec.msgpack.encode(ProcessSamples(frames, links, *rows, ROOT, [], ["/opt"])))


def times_ms(files: dict[str, bytes]) -> Counter[tuple[str, ...]]:
    """Return a profile's time per cycle for each stack of names, without the root."""
    cycles = summary_of(files["profile.pyisession"]).cycles
    found: Counter[tuple[str, ...]] = Counter()
    for stack, seconds in json.loads(files["profile.pyisession"])["frame_records"]:
        found[tuple(each.partition("\0")[0] for each in stack[1:])] += 1e3 * seconds / cycles
    return found


def write_profile(folder: Path, stacks_ms: dict[str, float], cycles: int = 10, **summary: object) -> None:
    """Write the files that screen 5 reads. Each stack of one cycle is `STAGE;PROCESS;NAME…`."""
    records = [
        ([Level.CYCLE.frame("cycle"), *map(Level.GROUP.frame, stack.split(";"))], max(1, cycles) * ms / 1e3)
        for stack, ms in stacks_ms.items()
    ]
    whole_ms = sum(stacks_ms.values())
    values = {"cycles": cycles, "decisions": 200, "sampled_ms": 2 * whole_ms, "unsampled_ms": whole_ms}
    values |= {"not_sampled": {}, "toggles": BASELINE.as_dict()} | summary
    folder.mkdir(parents=True, exist_ok=True)
    session = {"frame_records": records, SUMMARY_FIELD: ProfileSummary(**values)}
    (folder / "profile.pyisession").write_bytes(msgspec.json.encode(session))


def files_of(folded: bytes) -> dict[str, bytes]:
    """Return the files of a profile that has these folded stacks."""
    records = [([Level.GROUP.frame(name) for name in stack], us / 1e6) for stack, us in stacks(folded)]
    return {"profile.folded": folded, "profile.pyisession": msgspec.json.encode({"frame_records": records})}
