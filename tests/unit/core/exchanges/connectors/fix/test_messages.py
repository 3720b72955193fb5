"""ExecutionReports of any party to the gateway's records: every state and kind of report that FIX 4.4 knows."""

from __future__ import annotations

import pytest

from core.exchanges.connectors.fix.messages import FixMessages
from core.exchanges.protocols.fix.message import FixError, FixMessage, FixParser, encode, timestamp
from core.model.records import OrderState as S
from core.model.scale import MarketScale
from core.session.settings import ConfigError, load_settings
from core.session.settings.fix_choices import parse_fields, parse_questions

MESSAGES = FixMessages(MarketScale.of(["S0"], "0.01", "1"), numbers_trades=False)


def report(status: str, filled: str = "0", leaves: str = "5", kind: str = "I", **more: str) -> FixMessage:
    pairs = {37: "A-7", 11: "a", 17: "E-1", 150: kind, 39: status, 55: "S0", 54: "1", 38: "5", 14: filled, 151: leaves}
    pairs |= {60: timestamp(1_700_000_000)} | {int(tag[1:]): value for tag, value in more.items()}
    (found,) = FixParser().feed(encode("8", 2, "V", "C", list(pairs.items()), timestamp(1_700_000_000)))
    return found


@pytest.mark.parametrize(
    ("status", "filled", "leaves", "state"),
    [
        *((status, "0", "5", S.ACCEPTED) for status in "03579ABDE"),
        *((status, "2.00", "3", S.PARTIALLY_FILLED) for status in "13579BE"),
        ("2", "5", "0", S.FILLED),
        ("3", "2", "0", S.EXPIRED),
        ("4", "2", "0", S.CANCELLED),
        ("6", "0", "5", S.PENDING_CANCEL),
        ("8", "0", "0", S.REJECTED),
        ("B", "5", "0", S.FILLED),
        ("C", "0", "0", S.EXPIRED),
    ],
)
def test_every_order_status_is_understood(status: str, filled: str, leaves: str, state: S) -> None:
    update = MESSAGES.update(report(status, filled, leaves))
    assert (update.state, update.cumulative_quantity) == (state, int(float(filled)))
    assert update.venue_order_id > 0


def test_a_status_that_the_standard_does_not_know_is_refused() -> None:
    with pytest.raises(FixError, match="OrdStatus Z"):
        MESSAGES.update(report("Z"))


@pytest.mark.parametrize("kind", "F12")
def test_a_fill_of_any_version_is_numbered_by_its_time_where_the_party_numbers_none(kind: str) -> None:
    def fill(name: str, second: int) -> int:
        more = {"t32": "1", "t31": "100.00", "t17": name, "t60": timestamp(1_700_000_000 + second)}
        (trade,) = MESSAGES.update(report("1", "1", "4", kind, **more)).trades
        return trade.trade_id

    assert 0 < fill("E-1", 0) < fill("E-1", 1), "an ExecID is unique for a day only"
    assert fill("E-1", 1) == fill("E-1", 1) != fill("E-2", 1)


@pytest.mark.parametrize(("how", "fee_quanta"), [("3", 200), ("1", 400), ("2", 4)])
def test_a_commission_is_absolute_or_for_each_unit_or_in_per_cent(how: str, fee_quanta: int) -> None:
    (trade,) = MESSAGES.update(report("1", "2", "3", "F", t32="2", t31="1.00", t12="2", t13=how)).trades
    assert trade.fee_quanta == fee_quanta


def test_settings_of_a_counterparty_are_read_or_refused_by_name() -> None:
    assert parse_questions(" orders,trades ") == {"orders", "trades"}
    assert parse_questions("") == frozenset()
    assert parse_fields("1=ACC, 21=1") == ((1, "ACC"), (21, "1"))
    for name, value in (("fix_questions", "orders,weather"), ("fix_order_fields", "ACC"), ("fix_sender", "")):
        with pytest.raises(ConfigError, match=name):
            load_settings(**{name: value})
