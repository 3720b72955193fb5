"""An earlier session left 59.9 AAA under a stop order at 95.05."""

from decimal import Decimal

import pytest

from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.preflight import Balance, ExchangeView
from core.model.market.spec import Instruments
from core.model.market.symbol_rules import Range, SymbolRules
from core.model.orders import OrderRequest, TimeInForce
from core.model.proposals import Reason
from core.model.scale import MarketScale
from core.orders.takeover.adoption import adopted_orders, check_adoption, with_fitting_lots
from core.orders.takeover.inheritance import Inheritance, Legacy
from core.orders.takeover.stop_books import OpenStop
from core.session.settings import ConfigError, load_settings
from core.session.store.takeover import Position

AMOUNT = Decimal("59.9")
STOP = OpenStop(
    symbol="AAAUSDT",
    amount=AMOUNT,
    trigger=Decimal("95.05"),
    reason=Reason.STOP_LOSS,
    request=OrderRequest("ts-1", 0, -1, 599, 0, TimeInForce.IOC, 7, 1, 30, 2, trigger_ticks=9505),
)
VIEW = ExchangeView(
    clock_skew=ClockSkew(),
    symbols=(SymbolRules("AAA/USDT", "TRADING", "AAA", "USDT", quantity=Range(step=Decimal("0.01"))),),
    prices=(Decimal(100),),
    limits=(),
    kind="spot",
    can_trade=True,
    balances={"USDT": Balance(Decimal(10**9), Decimal(0)), "AAA": Balance(Decimal(0), AMOUNT)},
)


def inherit(**changes: object) -> Inheritance:
    prices = dict.fromkeys(("entry_price", "close", "high", "low"), Decimal(100))
    position = Position(amount=AMOUNT, signal=1, **prices)
    settings = load_settings(venue_address="ws://127.0.0.1:9").model_copy(update={"strategy": "own.py", **changes})
    return Inheritance(settings, VIEW, [Legacy(name="monday", positions={"AAAUSDT": position}, stops=(STOP,))])


def test_an_order_gets_the_units_of_the_new_session() -> None:
    scale = MarketScale.of(("BBB/USDT", "AAA/USDT"), tick_size="0.1", lot_size="0.01")
    expected = OrderRequest("ts-1", 1, -1, 5990, 0, TimeInForce.IOC, 0, 0, 0, 0, trigger_ticks=950)
    assert adopted_orders([STOP], scale).orders == {"ts-1": (expected, Reason.STOP_LOSS)}


def test_an_automatic_lot_does_not_outgrow_a_resting_order() -> None:
    inheritance = inherit()
    assert inheritance.settings.lot_sizes == "AAA/USDT=1"
    assert with_fitting_lots(inheritance.settings, VIEW, [STOP]).lot_sizes == "AAA/USDT=0.1"
    check_adoption(inheritance, Instruments(("AAA/USDT",), 0.01, 0.1))


@pytest.mark.parametrize(
    ("changes", "lot", "cause"),
    [
        ({"strategy": ""}, 0.1, "exactly one strategy"),
        ({}, 1.0, "its lot is too large"),
    ],
)
def test_a_session_that_could_not_keep_the_order_does_not_start(changes, lot: float, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        check_adoption(inherit(**changes), Instruments(("AAA/USDT",), 0.01, lot))
