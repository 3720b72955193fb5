"""Which step the signals screen shows while it follows the swarm."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from core.model.signals import Outcome
from tests.support.tui.signals import FakeSignals, instrument, trade
from tui.actions.signals import SignalFetch
from tui.widgets.signals.selection import STEP_INTERVAL_NS, SignalSelection


class HalfDecided(FakeSignals):
    async def step(self, *request):
        step = await super().step(*request)
        if step.step < step.last_step:
            return step
        return replace(step, instruments=(replace(instrument("KO"), trade=trade(Outcome.UNDECIDED)),))


def test_an_unfinished_step_is_shown_only_if_it_stays_the_latest():
    selection = SignalSelection()
    fetch = SignalFetch(HalfDecided(["KO"], lambda: 9), selection, lambda: None)
    asyncio.run(fetch.run(0))
    assert (selection.step.step, selection.is_following) == (8, True)
    asyncio.run(fetch.run(STEP_INTERVAL_NS))
    assert selection.step.step == 9
