"""A live snapshot with positions and stops, and the text of a panel that draws it."""

from __future__ import annotations

from dataclasses import replace

from core.model.node_status import MarketStatus
from core.model.protection import Cover, StopCause, StopCheck
from core.model.records import ExitPrices, PositionRow, StopState, SwarmSnapshot
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.panel import Panel

CLOSE_NS = 1_763_215_200 * 10**9
CLOSE = "the close of 2025-11-15 14:00:00"
RESTING = StopCheck(Cover.RESTING, trigger_price=95.0, quantity=100.0)


def position(symbol: str, quantity: float, exits: ExitPrices | None = None) -> PositionRow:
    """Return a position that was opened at 100, and whose last close is 102."""
    return PositionRow(
        instrument=symbol,
        quantity=quantity,
        average_price=100.0,
        mark_price=102.0,
        realised=0.0,
        unrealised=2.0 * quantity,
        mark_ns=CLOSE_NS,
        opened_ns=CLOSE_NS - 7_200 * 10**9,
        stop=StopState.NONE if exits is None else StopState.SET,
        exits=exits,
    )


def live_snapshot() -> SwarmSnapshot:
    """Return a snapshot without quotes: a long and a short position with stops, and a position without."""
    snapshot = FakeSession(cycles=3).snapshot()
    market = MarketStatus(step_ms=3_600_000, age_ms=0.0, steps_behind=0, steps_differing=0, steps_missed=0)
    positions = (
        position("AAPL", 100.0, ExitPrices(95.0, take_profit=120.0)),
        position("AMD", -50.0, ExitPrices(105.0, is_trailing=True)),
        position("KO", 10.0),
    )
    nodes = tuple(replace(node, market=market) for node in snapshot.nodes)
    return replace(snapshot, nodes=nodes, positions=positions, equity=100_000.0)


def protected_snapshot(**checks: StopCheck) -> SwarmSnapshot:
    """Return a snapshot in which AAPL's stop rests, AMD's is watched, and KO's acts at the close."""
    positions = (
        position("AAPL", 100.0, ExitPrices(95.0, within_bar=True)),
        position("AMD", -50.0, ExitPrices(105.0, within_bar=True)),
        position("KO", 10.0, ExitPrices(90.0)),
    )
    usual = {"AAPL": RESTING, "AMD": StopCheck(Cover.WATCHED, StopCause.UNSUPPORTED)}
    return replace(live_snapshot(), positions=positions, stop_checks=usual | checks)


def drawn(panel: Panel, snapshot: SwarmSnapshot, *, now_ns: int = 0, width: int = 116) -> str:
    """Return the panel's title and rows as lines of text."""
    view = ViewBuilder().update(snapshot, now_ns or snapshot.taken_ns)
    rows = ("".join(part.text for part in row) for row in panel.rows(view, width, 12))
    return "\n".join((panel.heading(view), *rows))
