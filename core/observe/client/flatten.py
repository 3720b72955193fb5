"""Closes a swarm's positions on an operator's request, and reports what remains. Used by the command and monitor."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final, Protocol

from core.model.market.symbols import resolve_symbol
from core.model.node_status import ExitObstacle
from core.model.orders import FINAL
from core.model.protection import Cover, Protection, checked_protection
from core.model.records import StopState, SwarmSnapshot, VenueState
from core.model.resolution import OrderInDoubt
from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import rule_notices_of
from core.observe.client.positions.protection import protections
from core.observe.client.swarm_facts import market_of, waiting_exits
from core.session.process.waiting import wait_until
from core.session.store import SessionError

WAIT_S: Final = 15.0
STATUS_WAIT_S: Final = 2.0
"""How long the nodes' pushed status may lag behind the response to a commit."""


class Swarm(Protocol):
    """The methods of `core.observe.client.client.SwarmClient` that closing positions needs."""

    def snapshot(self) -> SwarmSnapshot: ...

    async def close_positions(self, instruments: tuple[int, ...], reason: str) -> str: ...

    async def orders_in_doubt(self) -> list[OrderInDoubt]: ...


def instruments_named(snapshot: SwarmSnapshot, names: Sequence[str]) -> tuple[int, ...]:
    """Return the indices of the named instruments, or of all without names. Raises SessionError."""
    symbols = [row.instrument for row in snapshot.positions]
    if not symbols:
        raise SessionError("the leader has not reported the positions yet; try again")
    found = set()
    for name in names or symbols:
        if (symbol := resolve_symbol(name, symbols)) not in symbols:
            raise SessionError(f"this session does not trade {name}; it trades {', '.join(symbols)}")
        found.add(symbols.index(symbol))
    return tuple(sorted(found))


def positions_text(snapshot: SwarmSnapshot, instruments: Sequence[int]) -> str:
    rows = (snapshot.positions[at] for at in instruments)
    return ", ".join(f"{row.quantity:,.10g} {row.instrument}" for row in rows if row.is_open)


def being_closed(snapshot: SwarmSnapshot) -> set[int]:
    """Return the instruments that the current `flatten` covers, according to any reachable node."""
    reported = {at for node in snapshot.nodes if node.reachable for at in node.closing}
    return reported.intersection(range(len(snapshot.positions)))


def replacement_warning(snapshot: SwarmSnapshot, earlier: set[int], instruments: Sequence[int]) -> str:
    """Name the open positions of an `earlier` flatten that one of `instruments` abandons; empty if there are none."""
    held = {at for at, row in enumerate(snapshot.positions) if row.is_open}
    abandoned = sorted((earlier & held).difference(instruments))
    if not abandoned:
        return ""
    symbols = ",".join(snapshot.positions[at].instrument for at in sorted({*abandoned, *instruments}))
    return (
        f"warning: this replaces an unfinished flatten, and leaves {positions_text(snapshot, abandoned)} open; "
        f"to close that too, use --symbols {symbols}"
    )


async def flatten(client: Swarm, instruments: tuple[int, ...], reason: str) -> str:
    """Commit the request to close `instruments`, and return the leader's response. Raises SessionError if refused."""
    snapshot = client.snapshot()
    said = await client.close_positions(instruments, reason)
    if TradingState.reported_by(said) is not TradingState.REDUCING:
        raise SessionError(f"nothing is closed: {said}")
    index = _commit_index(snapshot)

    def is_shown() -> bool:
        now = client.snapshot()
        return now.trading == TradingState.REDUCING and _commit_index(now) > index

    await wait_until(is_shown, STATUS_WAIT_S)
    return said


def _commit_index(snapshot: SwarmSnapshot) -> int:
    leader = snapshot.leader_status
    return 0 if leader is None or leader.replica is None else leader.replica.commit_index


def _unsellable(snapshot: SwarmSnapshot) -> dict[str, str]:
    """Return, by symbol, the explanation of each position that is too small to be closed, or locked."""
    notices = (each for each in rule_notices_of(snapshot) or () if not each.is_change)
    found = {each.instrument: each.text.removeprefix(f"{each.instrument}: ") for each in notices}
    lasting = (each for each in waiting_exits(snapshot) if each.obstacle in (ExitObstacle.DUST, ExitObstacle.LOCKED))
    return found | {each.instrument: each.obstacle.text for each in lasting}


async def what_remains(
    client: Swarm, instruments: Sequence[int], wait_s: float | None = None
) -> tuple[bool, list[str]]:
    """Wait until the positions are closed. Return whether they are, and lines that say what remains and why."""
    cycles = client.snapshot().cycles_total

    def is_done() -> bool:
        # An order that was decided before the request may still fill, so wait until it is booked.
        now = client.snapshot()
        held = {now.positions[at].instrument for at in instruments if now.positions and now.positions[at].is_open}
        has_no_orders = market_of(now) is not None and now.results is not None and not now.results.orders_open
        is_booked = has_no_orders or now.cycles_total > cycles
        return is_booked and bool(now.positions) and held.issubset(_unsellable(now))

    await wait_until(is_done, WAIT_S if wait_s is None else wait_s)
    snapshot, doubtful = client.snapshot(), set()
    if not snapshot.positions:
        return False, ["the positions are unknown: the leader does not respond"]
    if snapshot.orders_in_doubt:
        with contextlib.suppress(SessionError):  # the lines then give no reason
            doubtful = {order.instrument for order in await client.orders_in_doubt()}
    market = market_of(snapshot)
    ended = (order for order in reversed(snapshot.orders) if order.state in FINAL and not order.trigger_price)
    reasons = {order.instrument: order.reason and f"the last order ended with: {order.reason}" for order in ended}
    unsent = (each for each in waiting_exits(snapshot) if each.obstacle is not ExitObstacle.UNFILLED)
    reasons |= {each.instrument: each.obstacle.text for each in unsent}
    reasons |= _unsellable(snapshot)
    if not snapshot.gateway_connected or snapshot.venue is VenueState.DOWN:
        reasons = {row.instrument: "the gateway or the venue is unreachable" for row in snapshot.positions}
    reasons |= {each.symbol: f"the instrument is {each.state}" for each in (market.instruments if market else ())}
    reasons |= dict.fromkeys(doubtful, "an order is in doubt; see `tradetui resolve`")
    lines = [
        f"remains: {row.quantity:,.10g} {row.instrument}: {reasons.get(row.instrument) or 'not filled so far'}"
        for row in (snapshot.positions[at] for at in instruments)
        if row.is_open or row.instrument in doubtful
    ]
    if not lines:
        return True, [f"the positions are closed, apart from what rounding leaves; trading is {snapshot.trading}"]
    goes_on = "; closing goes on until that is changed" if snapshot.trading == TradingState.REDUCING else ""
    return False, [*lines, *_what_protects(snapshot, instruments), f"trading is {snapshot.trading}{goes_on}"]


def _what_protects(snapshot: SwarmSnapshot, instruments: Sequence[int]) -> list[str]:
    """Return a line for each of these positions that is still open, other than dust."""
    rows = (snapshot.positions[at] for at in instruments)
    symbols = [row.instrument for row in rows if row.quantity and row.stop is not StopState.DUST]
    found = {symbol: checked_protection(check) for symbol, check in snapshot.stop_checks.items()}
    found |= protections(snapshot)
    return [f"{symbol}: {_protection_text(found.get(symbol))}" for symbol in symbols]


def _protection_text(protection: Protection | None) -> str:
    if protection is None or not protection.may_rest:
        return "no stop order rests at the venue, so only a running swarm can close the position"
    if protection.cover is Cover.UNCONFIRMED:
        return f"no stop order is confirmed, because {protection.reason}; check the account"
    text = f"a stop order for {protection.order_text} rests at the venue"
    return text if protection.cover is Cover.RESTING else f"{text}, but {protection.reason}"
