"""Samples the embedded venue for a profile of the cycle, at the request of its gateway."""

from __future__ import annotations

import base64

from core.model.control_requests import SampleRequest, SampleStep
from core.timing.profile.sampler import ProcessSampler


class VenueSampling:
    def __init__(self) -> None:
        self._sampler = ProcessSampler()

    def respond(self, step: str, profile: int) -> dict[str, str]:
        """Take a step of a profile. Return the packed `samples` in Base64, or an `error`."""
        try:
            samples = self._sampler.execute(SampleRequest(SampleStep(step), profile))
        except ValueError as error:
            return {"error": str(error)}
        return {"samples": base64.b64encode(samples).decode()}
