"""Each entry and exit gives one notice, whichever recorder sees it, and however often."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from decimal import Decimal

import msgspec
import pytest

from core.model.closed_trades import EXIT_LAYOUT, order_key
from core.model.proposals import Reason
from core.model.records import OrderRow, OrderState, Severity
from core.observe.client.alerts import Alert
from core.observe.recorder.notify import sender
from core.observe.recorder.notify.ledger import TRADES_KEPT, TRADES_WAITING_MAX, AlertLedger, alert_id
from core.observe.recorder.notify.trades import BOOKING_LOOKS, TradeNotice
from core.observe.recorder.notify.webhooks import DeliveryResult
from core.session.settings import load_settings, write_settings
from core.session.store import Session
from core.session.store.takeover import TAKEOVER, StopSale, Takeover
from tests.support.tui.fixtures import FakeSession
from tests.support.waiting import TIMEOUT_S

HEALTHY = FakeSession(seed=3, cycles=5).snapshot()
ENTRY = OrderRow("tt-1", 10, "BTCUSDT", "buy", 0.5, 101.0, OrderState.FILLED, 0.5, 100.0, 0.05, "")
EXIT = replace(ENTRY, client_order_id="ts-2", step=12, side="sell", average_price=90.5)
BOOKED = EXIT_LAYOUT.pack(order_key("ts-2"), 0, Reason.STOP_LOSS, 0, 0.5, 100.0, 90.5, -4.85, 1, 0)
BOUGHT = "bought 0.5 BTCUSDT at 100"
SOLD = "sold 0.5 BTCUSDT at 90.5: exit by stop loss, profit -4.85 after fees"


@pytest.fixture
def record(tmp_path, monkeypatch):
    """Return a function that runs a recorder for some looks of (step, changed orders, exits), and returns its texts."""
    monkeypatch.setattr(sender, "GAP_S", 0.0)
    monkeypatch.setattr(sender, "LAST_WORD_S", TIMEOUT_S)

    def run(*looks, alert_trades=True, is_first_start=False) -> list[str]:
        texts = []

        async def deliver(target, body, alert_format):
            if body["severity"] == "info":
                texts.append(body["text"].partition(": ")[2])
            return DeliveryResult()

        async def main() -> None:
            alerts = sender.SessionAlerter(Session(tmp_path), pytest.fail)
            if is_first_start:
                alerts.begin_session()
            for step, changed, exits in looks:
                results = replace(HEALTHY.results, step=step, trades=exits)
                await alerts.look(replace(HEALTHY, equity=10_000.0, results=results), changed)
            await alerts.close()

        monkeypatch.setattr(sender, "deliver", deliver)
        settings = load_settings(on_alert="true", alert_rate_max_minute=1, alert_trades=alert_trades)
        write_settings(settings, tmp_path / "session.toml")
        asyncio.run(main())
        return texts

    return run


def test_an_exit_waits_for_its_reason_and_profit(record) -> None:
    unfilled = replace(ENTRY, client_order_id="tt-0", state=OrderState.EXPIRED, filled_quantity=0.0)
    waiting = [(10, [], b"")] * BOOKING_LOOKS
    assert record((10, [unfilled, ENTRY], b""), *waiting, (12, [EXIT], b""), (12, [], BOOKED)) == [BOUGHT, SOLD]


def test_a_restart_repeats_no_notice_and_reports_what_traded_meanwhile(record) -> None:
    assert record((10, [ENTRY], b"")) == [BOUGHT]
    assert record((20, [ENTRY, EXIT], BOOKED)) == [SOLD]
    assert record((20, [ENTRY, EXIT], BOOKED)) == []


def test_trades_from_before_notices_were_wanted_are_passed_over(record) -> None:
    assert record((10, [ENTRY], b""), alert_trades=False, is_first_start=True) == []
    assert record((12, [ENTRY, EXIT], BOOKED)) == [SOLD]


@pytest.mark.parametrize("restarts", [False, True])
def test_trades_before_the_first_snapshot_of_a_session_are_reported(record, restarts) -> None:
    if restarts:
        assert record(is_first_start=True) == []
    assert record((11, [ENTRY], b""), is_first_start=not restarts) == [BOUGHT]


def test_the_sale_of_a_stop_that_a_takeover_has_found_is_reported_once(record, tmp_path) -> None:
    sale = StopSale(order="ts-2", symbol="BTCUSDT", amount=Decimal("0.5"), price=Decimal(90), reason=Reason.STOP_LOSS)
    (tmp_path / TAKEOVER).write_bytes(msgspec.json.encode(Takeover(token="t", directory="", stop_sales=(sale,))))
    assert record(is_first_start=True) == ["sold 0.5 BTCUSDT at 90: exit by stop loss while the swarm was stopped"]
    assert record(is_first_start=True) == []


def notices(count: int) -> list[TradeNotice]:
    return [TradeNotice(f"tt-{step}", step, "bought") for step in range(count)]


def test_two_recorders_agree_on_a_notice() -> None:
    first, second, third = AlertLedger(1.0), AlertLedger(2.0), AlertLedger(3.0)
    first.add_trades(notices(1), 5.0)
    second.add_trades(notices(1), 6.0)
    assert alert_id(*first.waiting()[0]) == alert_id(*second.waiting()[0])
    first.delivered(*first.waiting()[0])
    third.merge(first.state())
    third.add_trades(notices(1), 7.0)
    assert third.waiting() == []


def test_a_flood_of_trades_is_counted_and_displaces_no_alert() -> None:
    ledger = AlertLedger(1.0)
    ledger.add_trades(notices(1_000), 5.0)
    ledger.add(Alert(Severity.WARNING, "a node is away", "away"), 6.0)
    texts = [entry.text for _, entry in ledger.waiting()]
    assert (texts[0], texts.count("bought"), ledger.dropped) == ("a node is away", TRADES_WAITING_MAX, [])
    assert f"{1_000 - TRADES_WAITING_MAX} more" in texts[-1]
    assert len(ledger.noticed.steps) == TRADES_KEPT
    assert all(ledger.noticed.covers(each.order, each.step) for each in notices(1_000))
