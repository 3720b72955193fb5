"""Samples a node, gateway or venue with pyinstrument, for as long as a monitor renews its lease.

pyinstrument's hook runs at every call, which doubles the cost of Python code: of the cycle, but also of heartbeats and
status reports. On a saturated machine those then use up most of the swarm's share, and a cycle can take five times as
long. So a member works under the hook for at most `FULL_SAMPLING_NS`, and then only in randomly chosen slices of
time. However busy the machine is, the member does most of its work at full speed.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from pyinstrument.stack_sampler import get_stack_sampler

from core.model.control_requests import SampleRequest, SampleStep
from core.timing.profile.table import SampleTable
from core.timing.thread_sampling import FULL_SAMPLING_NS, TimedSample, running_profiles

INTERVAL_S: Final = 0.0005
"""A member often works for less than a millisecond between two messages, and such work must get samples too."""
LEASE_S: Final = 5.0
"""Sampling ends this long after the last request, so a monitor that vanishes cannot leave a member slow."""
COLLECT_WITHIN_S: Final = 20.0
SLICE_S: Final = 0.02
SAMPLED_SHARE: Final = 0.2
"""The chance of each slice. A rest that depended on the work done would keep step with the cycles, and hide a cost."""


class ProfilerBusyError(ValueError):
    """Another profile is being taken, perhaps for a monitor that has lost its link and now repeats the request."""


class _Slices:
    """Installs pyinstrument's hook on the event loop's thread, and removes it for the rests."""

    def __init__(self, table: SampleTable) -> None:
        self._table = table
        self._is_hooked = False
        self._begin_slice()

    def stop(self) -> None:
        self._timer.cancel()
        self._unhook()

    def _begin_slice(self) -> None:
        if self._table.busy_ns < FULL_SAMPLING_NS or random.random() < SAMPLED_SHARE:
            self._hook()
        else:
            self._unhook()
        self._timer = asyncio.get_running_loop().call_later(SLICE_S, self._begin_slice)

    def _hook(self) -> None:
        if not self._is_hooked:
            self._is_hooked = True
            self._table.skip_to_now()
            # A `Profiler` would keep every sample's frames as new strings, without their time and without a bound.
            get_stack_sampler().subscribe(self._table.add_own, desired_interval=INTERVAL_S, use_async_context=False)

    def _unhook(self) -> None:
        if self._is_hooked:
            self._is_hooked = False
            get_stack_sampler().unsubscribe(self._table.add_own)


@dataclass(slots=True)
class _Profile:
    monitor: int
    number: int
    table: SampleTable
    slices: _Slices
    from_workers: list[TimedSample] = field(default_factory=list)
    is_sampling: bool = True


class ProcessSampler:
    """Holds at most one profile. Call its methods on the event loop, which is the thread that it samples."""

    def __init__(self, on_end: Callable[[], None] = lambda: None) -> None:
        """`on_end` is called when a profile has been collected or abandoned."""
        self._on_end = on_end
        self._profile: _Profile | None = None
        self._expiry: asyncio.TimerHandle | None = None

    @property
    def is_open(self) -> bool:
        """Whether a profile has begun, and has not been collected yet."""
        return self._profile is not None

    def has_sampled_since(self, start_ns: int) -> bool:
        profile = self._profile
        return profile is not None and profile.is_sampling and profile.table.start_ns <= start_ns

    def execute(self, request: SampleRequest, monitor: int = 0) -> bytes:
        """Take one step of a monitor's profile, and return the packed samples if the step is `COLLECT`.

        A new profile replaces one of the same `monitor`. Raises ProfilerBusyError for another's, and ValueError if the
        profile has expired or is too large.
        """
        profile = self._profile_for(monitor, request)
        self._take_workers_samples(profile)
        if request.step is SampleStep.SAMPLE:
            self._end_after(LEASE_S)
            return b""
        self._stop_sampling(profile)
        if request.step is SampleStep.STOP:
            self._end_after(COLLECT_WITHIN_S)
            return b""
        try:
            return profile.table.packed()
        finally:
            self.end()

    def end(self) -> None:
        """Stop sampling, and forget the samples."""
        if self._expiry is not None:
            self._expiry.cancel()
        if self._profile is not None:
            self._stop_sampling(self._profile)
            self._profile = None
            self._on_end()

    def _profile_for(self, monitor: int, request: SampleRequest) -> _Profile:
        profile = self._profile
        if profile is not None and profile.monitor != monitor:
            raise ProfilerBusyError("another monitor is taking a profile; try again in a few seconds")
        if profile is not None and profile.number == request.profile:
            return profile
        if request.step is not SampleStep.SAMPLE:
            raise ValueError("the samples are gone, because the process has restarted or the profile has expired")
        self.end()
        table = SampleTable()
        profile = self._profile = _Profile(monitor, request.profile, table, _Slices(table))
        running_profiles.append(profile.from_workers)
        return profile

    def _stop_sampling(self, profile: _Profile) -> None:
        if profile.is_sampling:
            profile.is_sampling = False
            profile.slices.stop()
            running_profiles[:] = [each for each in running_profiles if each is not profile.from_workers]

    def _take_workers_samples(self, profile: _Profile) -> None:
        count = len(profile.from_workers)  # A worker may append meanwhile.
        profile.table.add_workers(profile.from_workers[:count])
        del profile.from_workers[:count]

    def _end_after(self, seconds: float) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(seconds, self.end)
