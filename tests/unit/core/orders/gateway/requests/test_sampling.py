from __future__ import annotations

import asyncio
from types import SimpleNamespace

from core.model.control_requests import SampleRequest, SampleStep
from core.model.messages import unpack
from core.orders.gateway.requests import sampling
from core.orders.gateway.requests.sampling import SampleAnswers


def request(profile: int):
    return SampleRequest(SampleStep.SAMPLE, profile).message()


def test_the_gateway_samples_only_for_a_profile_that_a_node_has_permitted(monkeypatch):
    monkeypatch.setattr(sampling, "PERMISSION_DELAY_MAX_S", 0.0)

    async def ask() -> list[dict]:
        sent = asyncio.Queue()
        answers = SampleAnswers(SimpleNamespace(send=lambda _, message: sent.put_nowait(unpack(message.body))), None)
        answers.permit(0, request(1))
        responses = []
        for profile in (2, 1):
            answers.answer(200, request(profile))
            responses.append(await sent.get())
        await answers.close()
        return responses

    refused, accepted = asyncio.run(ask())
    assert refused["text"] == "no samples: no node has permitted this profile"
    assert "refused" not in accepted
