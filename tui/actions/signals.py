"""Fetches the selected step, and the selected instrument's detail, for the signals screen."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.model.signals import Missing, SignalDetail, SignalSource, StepSignals
from tui.monitor_base import said_of
from tui.widgets.signals.selection import Failure, SignalSelection, StepRequest

DETAIL_WAIT_S: Final = 0.3
"""How long a step waits for its detail, so that all panels change together. The first detail takes longer."""


class SignalFetch:
    """One round of requests. `redraw` is called when the selection has received something."""

    def __init__(self, source: SignalSource, selection: SignalSelection, redraw: Callable[[], None]) -> None:
        self._source = source
        self._selection = selection
        self._redraw = redraw

    async def run(self, now_ns: int) -> None:
        selection = self._selection
        try:
            if selection.is_step_due(now_ns):
                selection.note_request(now_ns)
                await self._fetch_step(selection.request)
            elif selection.step is not None:
                await self._fetch_detail(selection.step)
        finally:
            selection.is_in_flight = False
        self._redraw()

    async def _fetch_step(self, request: StepRequest) -> None:
        step: StepSignals | Missing | Failure
        try:
            step = await self._source.step(request.step, request.seek)
            if request.step is None and isinstance(step, StepSignals) and self._selection.defer_if_unfinished(step):
                step = await self._source.step(step.step - 1)
        except Exception as error:  # report any error and keep the monitor running
            step = Failure(said_of(error))

        def show_without_detail() -> None:
            self._selection.receive_step(request, step)
            self._redraw()

        if isinstance(step, StepSignals) and not isinstance(self._selection.detail_at(step), SignalDetail):
            timer = asyncio.get_running_loop().call_later(DETAIL_WAIT_S, show_without_detail)
            try:
                await self._fetch_detail(step)
            finally:
                timer.cancel()
        self._selection.receive_step(request, step)

    async def _fetch_detail(self, step: StepSignals) -> None:
        symbol = self._selection.instrument_in(step).symbol
        detail: SignalDetail | Missing | Failure
        try:
            detail = await self._source.detail(step.step, symbol)
        except Exception as error:  # report any error and keep the monitor running
            detail = Failure(said_of(error))
        self._selection.receive_detail(step.step, symbol, detail)
