"""What the monitor withholds from a web page, with or without control."""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import Final

from core.model.records import EventRow, SwarmSnapshot
from core.model.text.masking import mask_text
from core.observe.client.alerts import SenderProblem

PAGE_SETTINGS: Final = frozenset(
    {
        *("nodes", "step", "pace", "cycles", "lot_sizes", "toggles", "rules", "durability", "keys"),
        *("pattern_count", "strategy_time_max_ms", "window_steps", "warping_window_fraction", "gpu"),
        *("starting_cash", "account", "starting_holdings", "batch_max", "batch_wait_ms", "batch_policy"),
        *("link", "congestion_control", "orders_in_flight", "election_timeout_ms", "checkpoint_interval_entries"),
        *("venue_latency_ms", "venue_jitter_ms", "venue_reject_rate", "venue_drop_rate", "venue_disconnect_rate"),
        *("venue_cancel_on_disconnect", "venue_halts", "venue_spread_bps", "venue_depth_notional"),
        *("venue_rules_interval_s", "existing_holdings", "capital"),
        *("reconcile_interval_s", "order_rate_max_s", "var_budget_fraction", "daily_loss_fraction_max"),
        *("clock_skew_max_ms", "kill_after_link_loss_s", "fault_equivocate_node", "fault_overlimit_node"),
        *("gateways", "order_lifetime_s"),
        *("restart_delay_ms", "venue_fee_bps", "order_notional_max", "position_notional_max", "gross_exposure_max"),
        *("price_band_bps", "short_max_bps", "target_gross_fraction_max", "target_var_fraction_max"),
        *("default_limits", "memory_veto"),
    }
)
"""The settings that a page may see and edit. A new setting is withheld until it is listed here. List none that can
hold a secret, names code, a file or an address, opens a port, silences alerts or deletes records."""


class PageFilter:
    """Removes secrets, such as the alert command and credentials in URLs, from snapshots shown in a browser."""

    def __init__(self) -> None:
        self._events: tuple[EventRow, ...] = ()
        self._filtered: tuple[EventRow, ...] = ()

    def __call__(self, snapshot: SwarmSnapshot) -> SwarmSnapshot:
        if snapshot.events is not self._events:  # events are rare, snapshots are not
            self._events, self._filtered = snapshot.events, tuple(map(_filtered, snapshot.events))
        return replace(
            snapshot,
            events=self._filtered,
            captions=tuple(map(_masked, snapshot.captions)),
            phase=_masked(snapshot.phase),
            trading_reason=_masked(snapshot.trading_reason),
            settings={name: value for name, value in snapshot.settings.items() if name in PAGE_SETTINGS},
        )


def _filtered(event: EventRow) -> EventRow:
    if SenderProblem.of(event.text) is not None:
        return replace(event, text="there is a problem with alerts; open a monitor in a terminal for details")
    return replace(event, text=_masked(event.text))


@functools.lru_cache(maxsize=1024)
def _masked(text: str) -> str:
    return mask_text(text)
