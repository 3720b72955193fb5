"""How the background work for stop orders reports back to `StopKeeper`."""

from __future__ import annotations

from typing import Protocol

from core.model.orders import OrderRequest
from core.model.state.stops import WantedStop


class Keeper(Protocol):
    def touched(self, stop: WantedStop) -> None:
        """Receive a watched level that a usable quote has reached."""

    def trial_refused(self, request: OrderRequest, reason: str) -> None: ...

    def review_soon(self) -> None: ...
