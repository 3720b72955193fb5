"""The queue of alerts, in a form that several recorders can merge. No I/O.

The ledger holds the latest alert of each kind, with a number that grows by one for each new occurrence. So a flood of
one kind displaces no other kind. Recorders that see the same occurrence count up from the same number, even if they
cannot reach each other, so their duplicates get the same id.

The notice of a trade is a kind of its own. The ledger remembers the orders that it has queued, because a gateway
reports its recent orders again to every recorder that connects.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from core.model.closed_trades import order_key
from core.model.records import Severity
from core.model.text.masking import mask_text
from core.model.text.plain_text import one_line
from core.observe.client.alerts import REDUCING, Alert
from core.observe.recorder.notify.trades import TradeNotice
from core.observe.recorder.notify.watch import AT_ONCE, RESUMED
from net.bounded import shorten

KINDS_MAX: Final = 64
TEXT_CHARACTERS_MAX: Final = 600
RECENT_LOOKS: Final = 5
"""Maximum delay, in checks (about one per second), between two recorders noticing the same occurrence."""
SAME_OCCURRENCE_S: Final = 60
TRADE: Final = "trade: "
"""Begins the kind of a trade's notice, which ends with the client order id."""
TRADES_WAITING_MAX: Final = KINDS_MAX // 2
"""Further trades are only counted, so that they displace no alert."""
TRADES_KEPT: Final = 256
"""Number of noticed orders that are remembered one by one, rounded up to whole market steps."""

_Number = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """The latest alert of one kind."""

    number: _Number
    severity: Severity
    text: str
    """The alert's text; empty once it has been delivered."""
    raised_s: Annotated[int, msgspec.Meta(ge=0, le=2**36)]
    """When the alert was raised, in Unix time."""
    left_out: _Number = 0
    """Number of undelivered alerts of this kind that this one replaced."""


class Noticed(msgspec.Struct, frozen=True):
    """The orders that need no further notice."""

    before_step: int | None = None
    """Covers all orders of earlier market steps; None until notices are first wanted."""
    steps: dict[int, int] = {}
    """The step of each later order, by `order_key`."""

    def covers(self, order: str, step: int) -> bool:
        return (self.before_step is not None and step < self.before_step) or order_key(order) in self.steps

    def joined(self, other: Noticed) -> Noticed:
        steps = self.steps | other.steps
        bounds = [each.before_step for each in (self, other) if each.before_step is not None]
        if len(steps) > TRADES_KEPT:
            bounds.append(sorted(steps.values())[-TRADES_KEPT])
        if not bounds:
            return Noticed(None, steps)
        first = max(bounds)
        return Noticed(first, {key: step for key, step in steps.items() if step >= first})


class LedgerState(msgspec.Struct, frozen=True):
    """The alert queue as a recorder stores it on disk and shares it with other recorders."""

    first_number: _Number
    entries: Annotated[dict[str, Entry], msgspec.Meta(max_length=KINDS_MAX)]
    standing: list[str]
    """Kinds whose cause persists, or ended within the last `RECENT_LOOKS` checks."""
    noticed: Noticed = Noticed()


def alert_id(kind: str, entry: Entry) -> str:
    return hashlib.sha256(f"{kind}\0{entry.number}".encode()).hexdigest()[:12]


class AlertLedger:
    """One recorder's copy of the alert queue, which holds the latest alert of each kind."""

    def __init__(self, now_s: float) -> None:
        # Numbers start at the time in milliseconds, so that a recorder that lost its file reuses no id.
        self._first_number = int(now_s * 1e3)
        self._entries: dict[str, Entry] = {}
        self._seen: dict[str, int] = {}
        """The number of the last occurrence of each kind that this process saw itself."""
        self._standing: dict[str, int] = {}
        self._elsewhere: dict[str, int] = {}
        """Alert kinds that are active at another recorder, each with the number of checks until that state expires."""
        self.noticed = Noticed()
        self.dropped: list[str] = []
        """Texts of waiting alerts that did not fit. The caller reports and clears them."""

    def state(self) -> LedgerState:
        return LedgerState(self._first_number, dict(self._entries), sorted(self._standing), self.noticed)

    def tick(self, standing: Collection[str]) -> None:
        """Mark the alert kinds in `standing` as active, and age the other active kinds. Call it once per check."""
        self._elsewhere = {kind: looks - 1 for kind, looks in self._elsewhere.items() if looks > 1}
        self._standing = {kind: looks - 1 for kind, looks in self._standing.items() if looks > 1}
        self._standing |= {kind: RECENT_LOOKS for kind in standing if kind in self._seen}

    def add(self, alert: Alert, now_s: float) -> None:
        """Queue an alert, unless another recorder has already queued this occurrence."""
        kind = shorten(alert.kind, 100)
        before = self._entries.get(kind)
        if before is None or kind not in self._elsewhere or self._seen.get(kind) == before.number:
            number = 1 + (before.number if before else self._first_number)
            text = shorten(one_line(mask_text(alert.text)), TEXT_CHARACTERS_MAX)
            left_out = before.left_out + 1 if before and before.text else 0
            self._entries[kind] = Entry(number, alert.severity, text, int(now_s), left_out)
        self._seen[kind] = self._entries[kind].number
        self._standing[kind] = RECENT_LOOKS
        self._trim()

    def begin_notices(self, step: int) -> None:
        """Pass over the trades of the market steps before `step`, unless notices have begun already."""
        if self.noticed.before_step is None:
            self.noticed = self.noticed.joined(Noticed(step))

    def add_trades(self, notices: Iterable[TradeNotice], now_s: float) -> None:
        """Queue the notices that no recorder has queued before."""
        new = [each for each in notices if not self.noticed.covers(each.order, each.step)]
        if not new:
            return
        self.noticed = self.noticed.joined(Noticed(None, {order_key(each.order): each.step for each in new}))
        room = max(0, TRADES_WAITING_MAX - sum(kind.startswith(TRADE) for kind, _ in self.waiting()))
        for each in new[:room]:
            # The number is the same on every recorder, and so is the id.
            self._entries[TRADE + each.order] = Entry(0, Severity.INFO, each.text, int(now_s))
        if rest := new[room:]:
            text = f"trades come faster than notices can leave: {len(rest):,} more, which `tradetui pnl` has"
            self.add(Alert(Severity.INFO, text, "more trades"), now_s)
        self._trim()

    def merge(self, other: LedgerState, recent_looks: int = 0) -> None:
        """Merge another recorder's alert queue into this one.

        Its active alerts count as active for the next `recent_looks` calls of `tick`, so `add` does not duplicate them.
        """
        self._first_number = max(self._first_number, other.first_number)
        self.noticed = self.noticed.joined(other.noticed)
        if recent_looks:
            self._elsewhere |= {kind: recent_looks for kind in other.standing if kind in other.entries}
        for kind, theirs in other.entries.items():
            ours = self._entries.get(kind)
            if ours is not None and theirs.number < ours.number:
                continue
            if ours is not None and self._is_later(kind, ours, theirs):
                self._entries[kind] = replace(ours, number=theirs.number + 1)
                self._seen[kind] = theirs.number + 1
            elif ours is None or theirs.number > ours.number or not theirs.text:
                self._entries[kind] = theirs
        self._trim()

    def _is_later(self, kind: str, ours: Entry, theirs: Entry) -> bool:
        """Return whether our undelivered alert is a newer occurrence than `theirs`, even if its number is no higher."""
        is_own = bool(ours.text) and self._seen.get(kind) == ours.number and kind not in self._elsewhere
        return is_own and ours.raised_s > theirs.raised_s + SAME_OCCURRENCE_S

    def waiting(self) -> list[tuple[str, Entry]]:
        """Return (kind, entry) of each undelivered alert: changes of state, then by severity; oldest first."""
        return sorted(((kind, entry) for kind, entry in self._entries.items() if entry.text), key=_urgency)

    def delivered(self, kind: str, sent: Entry) -> None:
        entry = self._entries.get(kind)
        if entry is not None and entry.number == sent.number:
            self._entries[kind] = replace(entry, text="", left_out=0)
        elif entry is not None:  # A newer alert replaced it while it was being sent.
            self._entries[kind] = replace(entry, left_out=max(0, entry.left_out - sent.left_out - 1))

    def _trim(self) -> None:
        while len(self._entries) > KINDS_MAX:
            done = [(entry.raised_s, kind) for kind, entry in self._entries.items() if not entry.text]
            kind = min(done)[1] if done else self.waiting()[-1][0]
            entry = self._entries.pop(kind)
            self._seen.pop(kind, None)
            self._first_number = max(self._first_number, entry.number)
            if entry.text:
                self.dropped.append(entry.text)


def _urgency(item: tuple[str, Entry]) -> tuple[int, int, str]:
    kind, entry = item
    if kind in (*AT_ONCE, REDUCING, RESUMED):
        rank = -1  # These keep their order in time, so that the last message tells the swarm's present state.
    else:
        rank = (Severity.ERROR, Severity.WARNING, Severity.INFO).index(entry.severity)
    # Trades of one second stay in the order in which they were queued.
    return rank, entry.raised_s, "" if kind.startswith(TRADE) else kind
