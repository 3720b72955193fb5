"""Settings of the gateway."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from core.market.live.exchange_clock import ExchangeClock


@dataclass(frozen=True, slots=True)
class GatewaySettings:
    """The gateway's journal location, queue sizes and timeouts."""

    directory: Path
    """Directory of the order journal; created if it is missing."""
    synchronous: Literal["FULL", "NORMAL"] = "FULL"
    """FULL: journalled orders and reports survive a power cut. NORMAL: they survive the death of the process."""
    in_flight_max: int = 8
    """Maximum number of orders awaiting the venue's response, whatever a caller requests."""
    queued_max: int = 10_000
    """Maximum number of orders that are journalled but not yet sent."""
    prepared_max: int = 1_000
    """Maximum number of prepared but unsent orders per node; older ones are dropped."""
    answer_timeout_ms: float = 5_000.0
    """After this time without a response, the gateway looks the order up. Keep it above the venue's latency."""
    recv_window_ms: int = 2_000
    """How long a signed request stays valid at the venue, and so how long an unanswered order may still arrive."""
    heartbeat_ms: float = 1_000.0
    """A silent connection is pinged after this time, and closed after three times as long."""
    reconcile_interval_s: float = 30.0
    """Interval between reconciliations of journal and venue; 0: only after a reconnect or a change of leader."""
    long_outage_s: float = 30.0
    """After this long without the venue, entries wait for any difference in the balances to be booked; 0: never."""
    backoff_min_ms: float = 25.0
    backoff_max_ms: float = 1_000.0
    """The delay between connection attempts doubles from `backoff_min_ms` up to `backoff_max_ms`."""
    connection_lifetime_s: float = 82_800.0
    """A connection is replaced by a new one after this time; Binance cuts it after 24 hours."""
    rules_interval_s: float = 60.0
    """Interval between readings of the venue's order rules."""
    clock: ExchangeClock | None = field(default=None, compare=False, repr=False)
    """On a live market, the exchange's clock, by which the nodes set deadlines. None: this machine's clock."""
    starts_with_account: bool = False
    """Whether the log is known to have started with the account's balances, so that any surplus is a later deposit.
    Sessions from before log version 4 may have started with less, and must not begin to sell the rest."""
    has_coarse_lots: bool = False
    """Whether a commission in coins can leave a fraction of a lot that is worth reporting."""
    keeps_holdings: bool = False
    """Whether the account's holdings beyond the swarm's positions are the user's, and stay out of the books."""
    keeps_cash: bool = False
    """Whether the account's cash beyond the swarm's cash is the user's, and stays out of the books."""
    injected_delay_ms: float = 0.0
    """The longest injected delay of a response of the venue."""

    @property
    def connect_timeout_ms(self) -> float:
        """The time allowed for opening a connection, which takes several requests in turn."""
        return self.answer_timeout_ms + 3 * self.injected_delay_ms

    def now_ms(self) -> int:
        """Return the Unix time on the clock that is used for signing requests and checking deadlines."""
        return time.time_ns() // 1_000_000 if self.clock is None else self.clock.now_ms()

    def skew_refusal(self, skew_ms: float) -> str:
        """Return the error message for a venue's clock that is too far off for trading: `skew_ms` ahead of `now_ms`."""
        if self.clock is not None and self.clock.is_known:
            return f"venue's clock is {skew_ms:.0f} ms off the market's; the venue must be the exchange of the prices"
        return f"venue's clock is {skew_ms:.0f} ms off this machine's clock; synchronise this machine's clock"

    def __post_init__(self) -> None:
        if self.synchronous not in ("FULL", "NORMAL"):
            raise ValueError(f"gateway: synchronous = {self.synchronous!r}; must be FULL or NORMAL")
        for name in (
            "in_flight_max",
            "queued_max",
            "prepared_max",
            "answer_timeout_ms",
            "heartbeat_ms",
            "rules_interval_s",
            "connection_lifetime_s",
        ):
            if not getattr(self, name) > 0:
                raise ValueError(f"gateway: {name} = {getattr(self, name)}; must be a positive number")
        if not 0 < self.recv_window_ms <= 60_000:
            raise ValueError(f"gateway: recv_window_ms = {self.recv_window_ms}; must be 1 to 60,000")
        if not self.reconcile_interval_s >= 0:
            raise ValueError(f"gateway: reconcile_interval_s = {self.reconcile_interval_s}; must be 0 or more")
        if not 0 < self.backoff_min_ms <= self.backoff_max_ms:
            raise ValueError(
                f"gateway: backoff_min_ms = {self.backoff_min_ms} must be above 0 and at most backoff_max_ms = "
                f"{self.backoff_max_ms}"
            )
