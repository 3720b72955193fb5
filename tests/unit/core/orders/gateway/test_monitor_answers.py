"""A gateway responds to one request of a monitor after the other."""

import asyncio
from unittest.mock import Mock

from core.model.messages import Control, application
from core.orders.gateway.monitors import MonitorAnswers
from net.messages import Channel


class Empty(MonitorAnswers):
    async def _reply(self, message):
        return {}


def test_a_request_that_follows_a_response_at_once_is_served():
    served = []

    def send(monitor, response):
        served.append(response.request_id)
        if len(served) == 1:
            asyncio.get_running_loop().call_soon(request, 2)

    def request(number):
        answers.answer(7, application(Channel.CONTROL, Control.RESOLVE, {}, request_id=number))

    async def work():
        request(1)
        for _ in range(10):
            await asyncio.sleep(0)

    answers = Empty(Mock(send=send))
    asyncio.run(work())
    assert served == [1, 2]
