"""Which remembered values a new session starts with, and what it says about them."""

from __future__ import annotations

from decimal import Decimal

import pytest

from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.preflight import Balance, ExchangeView
from core.model.market.symbol_rules import SymbolRules
from core.model.state.remembered import RememberedValues
from core.model.state.remembered_codec import decode_values, encode_values
from core.orders.takeover.inheritance import Inheritance, Legacy
from core.orders.takeover.remembered import carry_values
from core.session.settings import load_settings

VIEW = ExchangeView(
    clock_skew=ClockSkew(),
    symbols=(SymbolRules("AAAUSDT", "TRADING", "AAA", "USDT"),),
    prices=(Decimal(12),),
    limits=(),
    kind="spot",
    can_trade=True,
    balances={"USDT": Balance(Decimal(10_000), Decimal(0))},
)


def left(data=None, symbols=("AAAUSDT",)):
    remembered = RememberedValues({"old": data or encode_values({"peak": 1.5})})
    return Legacy(name="monday", positions={}, remembered=remembered, strategies=1, symbols=symbols)


@pytest.mark.parametrize(
    ("legacies", "flags", "labels", "notice"),
    [
        (
            [left()],
            {"strategy": "new.py"},
            ["new"],
            "new continues with what it remembered in session monday: `peak` =",
        ),
        ([left()], {"strategy": "new.py,old.py"}, ["old"], "old continues"),
        ([left()], {"strategy": "a.py,b.py"}, [], "`peak` of session monday: this session has no strategy called old"),
        ([left()], {}, [], "has no strategy called old"),
        ([left(symbols=("B", "AAAUSDT"))], {"strategy": "old.py"}, ["old"], "had other symbols, or another order"),
        ([left(), left(encode_values({"peak": 9}))], {"strategy": "old.py"}, ["old"], "a later session has passed on"),
        ([left(b"\xc1")], {"strategy": "old.py"}, [], "because they cannot be read"),
    ],
)
def test_values_carry_over_or_are_named(legacies, flags, labels, notice):
    inheritance = Inheritance(load_settings(venue_address="ws://127.0.0.1:9", **flags), VIEW, legacies)
    carried = carry_values(inheritance, declared={}, symbols=["AAAUSDT"], first_close_ms=0).latest
    assert {label: decode_values(data) for label, data in carried.items()} == {label: {"peak": 1.5} for label in labels}
    assert notice in inheritance.notices[-1][1]
