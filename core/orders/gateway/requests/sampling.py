"""Samples the gateway and the session's own venue for a profile of the cycle."""

from __future__ import annotations

import time
from typing import Final

from core.model.control_requests import SampleRequest, SampleStep
from core.model.messages import unpack
from core.model.state.order_messages import Wire
from core.orders.gateway.monitors import MonitorAnswers
from core.orders.gateway.requests.evidence import VenueTimes
from core.session.process.waiting import wait_until
from core.timing.profile.messages import SampleResponse
from core.timing.profile.sampler import LEASE_S, ProcessSampler
from net.messages import Application

PERMISSION_DELAY_MAX_S: Final = 1.0
"""A node's permission takes another route than the monitor's request, and may arrive this much later."""


class SampleAnswers(MonitorAnswers):
    """Responds to `Control.SAMPLE`. Only the nodes know who is in control, so sampling needs a node's permission."""

    refusal = "no samples"

    def __init__(self, wire: Wire, venue: VenueTimes | None) -> None:
        super().__init__(wire)
        self._venue = venue
        self._sampler = ProcessSampler()
        self._permissions: dict[int, tuple[int, float]] = {}
        """By node, the profile that it last permitted, and when that permission ends."""

    def permit(self, node: int, message: Application) -> None:
        request = SampleRequest.from_values(unpack(message.body))
        self._permissions[node] = (request.profile, time.monotonic() + LEASE_S)

    def _is_permitted(self, request: SampleRequest) -> bool:
        now_s = time.monotonic()
        return any(profile == request.profile and now_s < end_s for profile, end_s in self._permissions.values())

    async def close(self) -> None:
        await super().close()
        self._sampler.end()

    async def _reply(self, message: Application) -> dict[str, object]:
        request = SampleRequest.from_values(unpack(message.body))
        needs_permission = request.step is SampleStep.SAMPLE
        if needs_permission and not await wait_until(lambda: self._is_permitted(request), PERMISSION_DELAY_MAX_S, 0.01):
            raise ValueError("no node has permitted this profile")
        own = self._sampler.execute(request)
        venue = b"" if self._venue is None else await self._venue.sample(request)
        return SampleResponse(cycle_count=0, samples=own, venue=venue).to_dict()
