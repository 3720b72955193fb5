"""Every way in which a trade can differ from what the strategy asked for, with the setting that controls it.

The summary of `run`, the monitor, the report and the backtest all count with `TradeChanges`. They and the manual share
this wording.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.proposals import Veto

CUT: Final = "cut"
"""The order was made smaller, or not proposed at all."""
VETOED: Final = "vetoed"
"""The nodes' own checks refused the proposal."""
DENIED: Final = "denied"
"""The replicated limits or the gateway denied the order. Stored counts and JSON include `EXPIRED` and `REJECTED`."""
UNFILLED: Final = "unfilled"
"""The gateway accepted the order, and it ended with a remainder. Stored counts and JSON include `_NEVER_SENT`."""
KINDS: Final = (CUT, VETOED, DENIED, UNFILLED)

EXPIRED: Final = "expired"
"""The word shown for an order that the gateway could not send in time."""
REJECTED: Final = "rejected"
"""The word shown for an order that the venue did not accept."""
NOT_SENT: Final = (VETOED, DENIED, EXPIRED)


_EXPLANATIONS: Final[dict[tuple[str, str], tuple[str, str]]] = {
    (CUT, "position limit"): ("the position was capped at 95 % of its limit", "position_notional_max"),
    (CUT, "order limit"): ("the order was capped at 95 % of its limit", "order_notional_max"),
    (CUT, "exposure limit"): ("sizes were scaled down to fit the limit on all positions", "gross_exposure_max"),
    (CUT, "leverage"): ("the sizes added up to too large a multiple of equity", "target_gross_fraction_max"),
    (CUT, "value at risk"): ("sizes were scaled down to limit the value at risk", "target_var_fraction_max"),
    (CUT, "short limit"): ("the sale was capped at what may be sold short", "short_max_bps, account"),
    (CUT, "cash"): ("the account had too little cash", "starting_cash, account"),
    (CUT, "lot size"): ("the quantity was rounded down to whole lots", "lot_sizes"),
    (CUT, "limit price"): ("the strategy's limit price was too far from the close", "price_band_bps"),
    (CUT, "venue rule"): ("the order was below the venue's minimum, or the instrument was stopped", ""),
    (CUT, "stop too small"): ("at its stop, the position would be below the venue's minimum", "Targets(sizes=…)"),
    (CUT, "withdrawn"): ("a part of the position left the account, and was not bought again", ""),
    (CUT, "closing only"): ("the position was closed, but a limit or `reduce` forbade the opposite one", ""),
    (CUT, "backlog"): ("earlier orders waited for the venue, so only exits were sent; try p", "orders_in_flight"),
    (CUT, "late bar"): ("the instrument was left out of a step, because its live bar did not arrive in time", "step"),
    (CUT, "not trading"): ("the instrument was left out of a step, because it was halted or delisted", ""),
    (CUT, "band"): ("a gap to the target of up to 15 % of a full position is not traded", "Targets(rebalance=False)"),
    (VETOED, "stale data"): ("the nodes had no prices for that step yet", ""),
    (VETOED, "memory"): ("similar trades had lost money (always checked for the built-in agents)", "memory_veto"),
    (VETOED, "order rate"): ("too many orders per second", "order_rate_max_s"),
    (VETOED, "var budget"): ("the value at risk would have exceeded its budget", "var_budget_fraction"),
    (VETOED, "daily loss"): ("the day's loss exceeded its limit", "daily_loss_fraction_max"),
    (VETOED, "clock skew"): ("the clocks of two nodes were too far apart", "clock_skew_max_ms"),
    (VETOED, "bar differs"): ("the nodes received different prices from the exchange", ""),
    (DENIED, "price band"): ("the limit price was too far from the last price", "price_band_bps"),
    (DENIED, "position limit"): ("the position would have become too large", "position_notional_max"),
    (DENIED, "exposure limit"): ("the total of all positions would have become too large", "gross_exposure_max"),
    (DENIED, "notional limit"): ("the order's value was too high", "order_notional_max"),
    (DENIED, "short sale"): ("the order would have sold more than may be sold short", "short_max_bps, account"),
    (DENIED, "duplicate"): ("the step had already been decided", ""),
    (DENIED, "stale state"): ("the limits were checked against an outdated state", ""),
    (DENIED, "halted"): ("the kill switch was on", "tradetui resume"),
    (DENIED, "reducing"): ("only orders that reduce a position were allowed", "tradetui resume"),
    (DENIED, "replaced gateway"): ("the gateway was replaced while the order was being decided", ""),
    (DENIED, "in doubt"): ("an earlier order of the instrument had no known outcome", "order_lifetime_s"),
    (DENIED, "gateway: old prices"): ("the decision arrived more than one step late", "step"),
    (DENIED, "gateway: no quote"): ("the venue had no recent quote", ""),
    (DENIED, "gateway: filter"): ("price, quantity or value broke a rule of the exchange", ""),
    (DENIED, "gateway: stop fired"): ("the position's stop fired after the order was decided", ""),
    (DENIED, "gateway: trade by hand"): ("a trade by hand was not booked yet, so the day's loss was unknown", ""),
    (DENIED, "gateway: other"): ("the gateway denied the order; the order's row shows why", ""),
    (DENIED, "venue: balance"): ("the account could not pay for the order", "starting_cash, account"),
    (DENIED, "venue: filter"): ("price, quantity or value broke a rule of the venue", "lot_sizes"),
    (DENIED, "venue: market closed"): ("the instrument was halted, or had no bar", "venue_halts"),
    (DENIED, "venue: injected"): ("the venue rejected the order on purpose", "venue_reject_rate"),
    (DENIED, "venue: other"): ("the venue rejected the order; the order's row shows why", ""),
    (UNFILLED, "no fill"): ("nothing was offered within the limit price", "limit_prices, venue_spread_bps"),
    (UNFILLED, "partial fill"): ("too little was offered within the limit price", "limit_prices, venue_depth_notional"),
    (UNFILLED, "cash"): ("the step's sales brought in less cash than planned", ""),
    (UNFILLED, "kept coins"): ("the sale would have taken the account below the coins that you keep", ""),
    (UNFILLED, "far stop"): ("the sale would have cost a stop order far below the price", "limit_prices"),
    (UNFILLED, "stop fired"): ("the position's stop fired while the order waited to be sent", ""),
    (UNFILLED, "reason unknown"): ("the order ended before the gateway's restart or failover", ""),
    (UNFILLED, "cancelled"): ("the order was cancelled before it was filled", ""),
    (UNFILLED, "not delivered"): ("the order ended before it reached the venue", "order_lifetime_s"),
    (UNFILLED, "lost"): ("the venue accepted the order, but later did not know it", ""),
}
"""Meaning and controlling settings, by kind and reason."""

BY_GATEWAY: Final = "gateway: "
"""Prefix of the reasons for which the gateway denied an order. It may be followed by the name of a `Veto`."""
BY_VENUE: Final = "venue: "
"""Prefix of the reasons for which the venue rejected an order."""
TOO_LATE: Final = f"{BY_GATEWAY}old prices"
_NEVER_SENT: Final = tuple((UNFILLED, reason) for reason in ("not delivered", "stop fired", "kept coins", "far stop"))

INCOMPLETE: Final = (
    "the counts are incomplete: the session ran under rules 1 or 2, or the reporting node missed a part of the log"
)


@dataclass(frozen=True, slots=True)
class ChangeCount:
    """How often trades differed from the strategy's request for one reason. An instrument counts once per step."""

    kind: str
    """One of `KINDS`."""
    reason: str
    count: int

    @property
    def word(self) -> str:
        """What screens and messages call this change. Unlike `kind`, it tells expired and rejected from the rest."""
        if self.reason == TOO_LATE or (self.kind, self.reason) in _NEVER_SENT:
            return EXPIRED
        if self.reason.startswith(BY_VENUE):
            return REJECTED
        return self.kind

    @property
    def meaning(self) -> str:
        """The reason in a few words; empty if this release does not know it."""
        return self._explanation()[0]

    @property
    def setting(self) -> str:
        """The settings that control this reason; empty if there are none."""
        return self._explanation()[1]

    def _explanation(self) -> tuple[str, str]:
        veto = self.reason.removeprefix(BY_GATEWAY)
        keys = (self.kind, self.reason), (self.kind, veto), (VETOED, veto)
        return next((_EXPLANATIONS[key] for key in keys if key in _EXPLANATIONS), ("", ""))

    def sentence(self) -> str:
        """Describe the count, as in `20 cut (position limit): the position was capped …; see position_notional_max`."""
        meaning = f": {self.meaning}" if self.meaning else ""
        setting = f"; see {self.setting}" if self.setting else ""
        return f"{self.count:,} {self.word} ({self.reason}){meaning}{setting}"

    def to_dict(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in ("kind", "reason", "count", "meaning", "setting")}


class TradeChanges:
    """Counts the trades that were cut, vetoed, denied or unfilled, by reason."""

    def __init__(self, counts: Iterable[ChangeCount] = ()) -> None:
        self._counts: Counter[tuple[str, str]] = Counter()
        for each in counts:
            self.add(each.kind, each.reason, each.count)

    def add(self, kind: str, reason: str, count: int = 1) -> None:
        self._counts[kind, reason] += count

    def add_cuts(self, codes: Iterable[int], times: int = 1) -> None:
        for code in codes:
            self._counts[CUT, _CUT_REASONS.get(code) or f"code {code}"] += times

    def add_left_out(self, causes: Iterable[int]) -> None:
        """Count the instruments that a live step left out, given the `Cause` of each."""
        for cause in causes:
            self._counts[CUT, "late bar" if cause == Cause.NO_BAR else "not trading"] += 1

    def add_vetoes(self, codes: Iterable[int]) -> None:
        """Count the `Veto` codes of proposed orders. DUPLICATE is skipped, because its step was already decided."""
        for code in codes:
            if code and code != Veto.DUPLICATE:
                reason = _VETO_REASONS.get(code, f"code {code}")
                self._counts[kind_of_veto(reason), reason] += 1

    def add_unfilled(self, *, partly: bool) -> None:
        """Count an order that expired because too little was offered within its limit price."""
        self._counts[UNFILLED, "partial fill" if partly else "no fill"] += 1

    def counts(self) -> tuple[ChangeCount, ...]:
        """Return the counts in the order of `KINDS`, and within a kind the most frequent first."""
        rank = {kind: at for at, kind in enumerate(KINDS)}
        found = (ChangeCount(kind, reason, count) for (kind, reason), count in self._counts.items())
        return tuple(sorted(found, key=lambda each: (rank.get(each.kind, len(rank)), -each.count, each.reason)))


def kind_of_veto(reason: str) -> str:
    """Classify a `Veto` by its name: `VETOED` if it comes from a node's own checks, otherwise `DENIED`."""
    return VETOED if (VETOED, reason) in _EXPLANATIONS else DENIED


def totals_by_kind(counts: Iterable[ChangeCount]) -> dict[str, int]:
    totals = dict.fromkeys(KINDS, 0)
    for each in counts:
        totals[each.kind] = totals.get(each.kind, 0) + each.count
    return totals


def changes_to_dict(counts: tuple[ChangeCount, ...]) -> dict[str, Any]:
    """Return the JSON form of the counts: a total for each kind, and the list `reasons`."""
    return {**totals_by_kind(counts), "reasons": [each.to_dict() for each in counts]}


def _in_words(name: str) -> str:
    return name.lower().replace("_", " ")


_CUT_REASONS: Final = {cut.value: _in_words(cut.name) for cut in Cut}
_VETO_REASONS: Final = {veto.value: _in_words(veto.name) for veto in Veto}
VETO_MEANINGS: Final = {
    name: _EXPLANATIONS[kind_of_veto(name), name][0] for code, name in _VETO_REASONS.items() if code
}
"""Why a node vetoes an order or the swarm's rules deny it, by the name of each `Veto`."""
