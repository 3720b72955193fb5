"""Turns what a monitor has gathered into the files of a profile. This is slow: call it in a child process."""

from __future__ import annotations

import struct
import time
import zlib
from collections import defaultdict
from collections.abc import Mapping
from typing import Final

import msgspec
from pyinstrument.session import Session as ProfileSession

from core.model.toggles import from_dict, in_words
from core.model.traced_cycles import CycleCause, Segment
from core.observe.analysis.stages import STAGES, plain_name
from core.observe.client.profile.frames import Stack
from core.observe.client.profile.gathered import SUMMARY_FIELD, Gathered, ProfileSummary, Unsampled
from core.observe.client.profile.join import Member, PathTimes, Place, not_sampled
from core.observe.client.profile.samples import SampledProcess
from core.observe.client.profile.scaling import scaled
from core.timing.causes.critical_path import CriticalPath, on_leaders_clock
from core.timing.causes.evidence import Excerpt
from core.timing.profile.messages import SampledCycle
from core.timing.profile.sampler import INTERVAL_S
from core.timing.rendering import library_files, render
from core.timing.stacks import Level, fold

ROOT: Final = Level.CYCLE.frame("cycle")
PROCESSES_ROOT: Final = Level.CYCLE.frame("processes")
PROCESSES_FILE: Final = "processes.folded"
"""The name of the processes' own samples, against which the benchmark checks the span timers. It is not exported."""
_EXCERPT: Final = msgspec.msgpack.Decoder(Excerpt)


def profile_files(gathered: Gathered) -> dict[str, bytes]:
    """Return the profile of the cycle, by file name. If no cycle ran, it shows what each process did instead."""
    processes = {}
    for process, packed in gathered.samples.items():
        try:
            processes[process] = SampledProcess(packed)
        except (ValueError, IndexError, struct.error, zlib.error):
            gathered = msgspec.structs.replace(gathered, unsampled=gathered.unsampled | {process: Unsampled.MALFORMED})
    leader = gathered.names[gathered.leader]
    cycles = _cycles_to_use(gathered, processes)
    times = PathTimes(leader)
    for cycle, excerpts in cycles:
        times.add(cycle, *_path_and_members(gathered, processes, cycle, excerpts))
    sampled_ms = {place: length_ns / 1e6 / len(cycles) for place, length_ns in times.times_ns().items()}
    summary = _summary(gathered, [cycle for cycle, _ in cycles], sampled_ms)
    cycle_ms = scaled(sampled_ms, gathered.usual.stages_ms, leader) if gathered.usual and cycles else sampled_ms

    seconds: dict[Stack, float] = defaultdict(float)
    for place in sorted(cycle_ms, key=lambda place: (list(STAGES).index(place.stage), place)):
        stage = Level.STAGE.frame(plain_name(place.stage))
        seconds[ROOT, stage, _process_frame(place.process, leader), *place.stack] += cycle_ms[place] * len(cycles) / 1e3
    cpu_s = sum(ms for place, ms in cycle_ms.items() if place.uses_cpu) * len(cycles) / 1e3
    sample_count = len(times.samples)
    subject = "Critical path"
    own_seconds = _own_seconds(gathered, processes)
    if not cycles:
        working = [each for process in processes.values() for each in (*process.loop, *process.workers) if each.stack]
        seconds = own_seconds
        cpu_s = sum(each.cpu_ns for each in working) / 1e9
        sample_count = len(working)
        subject = "Each process"
    about = ". ".join((f"{subject}, {in_words(from_dict(gathered.toggles))}", summary.describe(), *summary.warnings()))
    session = _session(seconds, about, processes, cpu_s=cpu_s, sample_count=sample_count)
    files = render(session, {SUMMARY_FIELD: msgspec.to_builtins(summary)})
    return files | {PROCESSES_FILE: fold(list(own_seconds.items()))}


def _cycles_to_use(
    gathered: Gathered, processes: Mapping[int, SampledProcess]
) -> list[tuple[SampledCycle, dict[int, bytes]]]:
    """Return the cycles with their excerpts, without those that lack evidence or samples which others have."""
    cycles = list(zip(gathered.cycles, gathered.excerpts, strict=True))
    most = max((len(excerpts) for _, excerpts in cycles), default=0)
    cycles = [(cycle, excerpts) for cycle, excerpts in cycles if len(excerpts) == most]
    clocks = gathered.clocks
    first_ns = max(
        (
            process.loop[0].start_ns - clocks[member].ahead_ns + clocks[gathered.leader].ahead_ns
            for member, process in processes.items()
            if process.loop and member in clocks and gathered.leader in clocks
        ),
        default=0,
    )
    return [(cycle, excerpts) for cycle, excerpts in cycles if cycle.start_ns >= first_ns] or cycles


def _path_and_members(
    gathered: Gathered, processes: Mapping[int, SampledProcess], cycle: SampledCycle, packed: Mapping[int, bytes]
) -> tuple[list[Segment], dict[str, Member]]:
    names = gathered.names
    leader = gathered.leader
    shifts_ns = {leader: 0}
    path = [Segment(0, cycle.end_ns - cycle.start_ns, CycleCause.UNKNOWN, names[leader])]
    if leader in packed:
        excerpts = {process: _EXCERPT.decode(each) for process, each in packed.items()}
        records = on_leaders_clock(
            excerpts, clocks=gathered.clocks, names=names, leader=leader, gateway=gathered.gateway
        )
        shifts_ns = {process: record.shift_ns for process, record in records.items()}
        path = CriticalPath(records, names, leader, gathered.gateway, cycle.start_ns).until(cycle.end_ns)
    members = {names[process]: Member(reason, 0) for process, reason in gathered.unsampled.items()}
    for process in processes.keys() & shifts_ns.keys():
        members[names[process]] = Member(processes[process], cycle.start_ns - shifts_ns[process])
    return path, members


def _summary(gathered: Gathered, cycles: list[SampledCycle], sampled_ms: Mapping[Place, float]) -> ProfileSummary:
    usual = gathered.usual
    return ProfileSummary(
        cycles=len(cycles),
        toggles=gathered.toggles,
        decisions=round(usual.decisions * len(cycles)) if usual else sum(cycle.decisions for cycle in cycles),
        sampled_ms=sum(sampled_ms.values()),
        unsampled_ms=sum(usual.stages_ms.values()) if usual else None,
        not_sampled={gathered.names[process]: reason for process, reason in sorted(gathered.unsampled.items())},
        former_leader=gathered.former_leader,
    )


def _process_frame(name: str, leader: str) -> str:
    return Level.PROCESS.frame(f"{name} (leader)" if name == leader else name)


def _own_seconds(gathered: Gathered, processes: Mapping[int, SampledProcess]) -> dict[Stack, float]:
    """Return the time that each process spent in each stack, on the path or off it. Idle time is left out."""
    seconds: dict[Stack, float] = defaultdict(float)
    leader = gathered.names[gathered.leader]

    def top(process: int) -> Stack:
        return PROCESSES_ROOT, _process_frame(gathered.names[process], leader)

    for process, samples in processes.items():
        for sample in (*samples.loop, *samples.workers):
            if sample.stack:
                seconds[top(process) + sample.stack] += (sample.end_ns - sample.start_ns) / 1e9
    for process, reason in gathered.unsampled.items():
        seconds[*top(process), not_sampled(reason)] = INTERVAL_S
    return dict(sorted(seconds.items())) or {(PROCESSES_ROOT,): INTERVAL_S}


def _session(
    seconds: Mapping[Stack, float],
    about: str,
    processes: Mapping[int, SampledProcess],
    *,
    cpu_s: float,
    sample_count: int,
) -> ProfileSession:
    records = [(list(stack), length_s) for stack, length_s in seconds.items() if length_s > 0]
    prefixes = [prefix for process in processes.values() for prefix in process.raw.sys_prefixes]
    session: ProfileSession = ProfileSession.from_json(
        {
            "frame_records": records,
            "start_time": time.time(),
            "duration": sum(seconds.values()),
            "min_interval": INTERVAL_S,
            "max_interval": INTERVAL_S,
            "sample_count": sample_count,
            "start_call_stack": next(iter(seconds))[:1],
            "target_description": about,
            "cpu_time": cpu_s,
            "sys_path": sorted({folder for process in processes.values() for folder in process.raw.sys_path} - {""}),
            "sys_prefixes": library_files(records, prefixes),
        }
    )
    return session
