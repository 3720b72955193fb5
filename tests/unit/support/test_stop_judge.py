"""The judge of stops notices each broken promise in an exchange's journal."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.exchanges.local.events import AccountOpened, OrderAccepted, OrderEnded, Traded, VenueEvent
from core.exchanges.local.journal import VenueJournal
from tests.support.stops.judge import StopJudge


def order(number: int, lots: int, *, trigger: int = 0, time_ms: int = 0, prefix: str = "") -> OrderAccepted:
    """Return a purchase, or a sale if `lots` is negative."""
    return OrderAccepted(
        number=0,
        time_ms=time_ms,
        order_id=number,
        client_order_id=f"{prefix or ('ts' if trigger else 'tt')}-{number}",
        owner=1,
        instrument=0,
        side=1 if lots > 0 else -1,
        price_ticks=0,
        quantity_lots=abs(lots),
        time_in_force="IOC",
        step=0,
        trigger_ticks=trigger,
    )


def fill(number: int, lots: int) -> Traded:
    return Traded(0, 0, number, trade_id=number, price_ticks=100, quantity_lots=lots, fee_quanta=0, is_maker=False)


PROTECTED = [
    AccountOpened(0, 0, 1, cash_quanta=10_000, base_lots=(500,)),
    order(1, 100),
    fill(1, 100),
    order(2, -100, trigger=95),
]
CANCEL = OrderEnded(0, 0, 2, status="CANCELED", cancel_client_order_id="cancel")


@pytest.mark.parametrize(
    ("events", "finding"),
    [
        ([order(3, -1)], "offered 101 lots"),
        ([fill(2, 100), order(3, -40)], "offered 40 lots"),
        ([order(3, -100, trigger=96)], "two stops"),
        ([CANCEL], "without a reason"),
        ([CANCEL, order(3, -100, time_ms=2_000)], "without a reason"),
        ([CANCEL, order(3, -100, trigger=95)], "only to be placed again"),
        ([CANCEL, order(3, -100, prefix="ts")], "id and trigger disagree"),
        ([fill(2, 30)], "70 lots are left"),
        ([fill(2, 100), order(3, 100)], "same signal"),
    ],
)
def test_a_broken_promise_is_found(tmp_path: Path, events: list[VenueEvent], finding: str) -> None:
    judge = StopJudge()
    journal = VenueJournal(tmp_path / "journal")

    def judge_after(added: list[VenueEvent]) -> None:
        journal.append(added)
        judge.read(journal.path.read_bytes())
        judge.positions[0].check_settled()

    judge_after(PROTECTED)
    with pytest.raises(AssertionError, match=finding):
        judge_after(events)
    journal.close()
