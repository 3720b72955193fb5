"""What the parts below `OrderGuard` read of it. The guard replaces its limits and books, so they keep no copy."""

from __future__ import annotations

from typing import Protocol

from core.model.state.limits import Limits
from core.model.state.portfolio import Portfolio


class GuardedAccount(Protocol):
    """The current limits and books of `core.orders.gateway.guard.OrderGuard`."""

    @property
    def limits(self) -> Limits: ...

    @property
    def portfolio(self) -> Portfolio: ...
