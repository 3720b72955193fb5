"""Which stops can rest, and on what terms."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal

import pytest

from core.exchanges.connectors.binance.messages import BinanceMessages
from core.exchanges.connectors.ccxt.messages import CcxtMessages
from core.exchanges.connectors.connector import CANNOT_REST, StopTerms, would_trigger
from core.exchanges.connectors.stop_rules import StopRules, stops_notice, trigger_price
from core.market.live.responses import symbol_rules_of
from core.model.market.symbol_rules import PriceBand
from core.model.scale import MarketScale
from tests.support.gateway.fake_connector import request

SCALE = MarketScale.of(["AAA"], "0.01", "0.01")
ROW = {
    "symbol": "AAA",
    "status": "TRADING",
    "baseAsset": "AAA",
    "quoteAsset": "USD",
    "orderTypes": ["LIMIT", "STOP_LOSS"],
    "filters": [
        {"filterType": "PRICE_FILTER", "tickSize": "0.05"},
        {"filterType": "LOT_SIZE", "minQty": "0.2", "maxQty": "9000", "stepSize": "0.1"},
        {"filterType": "MARKET_LOT_SIZE", "minQty": "0", "maxQty": "102.3456", "stepSize": "0"},
        {"filterType": "NOTIONAL", "minNotional": "5", "applyMinToMarket": True},
    ],
}
LISTED = symbol_rules_of(ROW)
LIMIT_ONLY = symbol_rules_of(ROW | {"symbol": "BBB", "orderTypes": ["LIMIT", "STOP_LOSS_LIMIT"]})
RULES = StopRules(SCALE, [LISTED])
STOP = replace(request("ts-a"), instrument=0, side=-1, quantity_lots=100, limit_ticks=0, trigger_ticks=9_504)


def test_terms_are_in_the_units_of_the_session():
    assert RULES.terms(0, -1) == StopTerms(lots_max=10_230, lots_min=20, step_lots=10, value_quanta_min=50_000)
    assert RULES.refusal(replace(STOP, quantity_lots=10_230)) is None


def test_only_a_listed_sale_rests_except_on_a_recording():
    assert StopRules(SCALE, [LIMIT_ONLY]).terms(0, -1) is None
    assert StopRules(SCALE).refusal(STOP) == CANNOT_REST
    assert RULES.terms(0, 1) is None
    assert replace(RULES, replays=True).terms(0, 1) is not None


def test_a_trigger_is_rounded_away_from_the_market():
    assert trigger_price(STOP, SCALE, [LISTED]) == Decimal("95.00")
    assert trigger_price(replace(STOP, side=1, trigger_ticks=9_501), SCALE, [LISTED]) == Decimal("95.05")


@pytest.mark.parametrize(
    ("lots", "ticks", "rule"), [(10_240, 9_500, "MARKET_LOT_SIZE"), (100, 4, "PRICE_FILTER"), (100, 495, "NOTIONAL")]
)
def test_a_stop_that_breaks_a_rule_is_refused_and_not_cut(lots, ticks, rule):
    refusal = RULES.refusal(replace(STOP, quantity_lots=lots, trigger_ticks=ticks))
    assert refusal.message.startswith(f"not sent: {rule}")


def test_both_of_binance_s_wordings_count_as_a_touch():
    assert would_trigger("-2010 Order would trigger immediately.")
    assert would_trigger('binance {"code":-2010,"msg":"Stop price would trigger immediately."}')
    assert not would_trigger("-2010 Order would immediately match and take.")


def test_the_notice_names_the_symbols_that_need_a_running_swarm():
    assert "AAA rest at the exchange; those in BBB are watched" in stops_notice([LISTED, LIMIT_ONLY])
    assert "running swarm" not in stops_notice([LISTED])
    assert "running swarm" in stops_notice(())


def test_a_rejection_in_the_stream_keeps_its_reason():
    event = {"s": "AAA", "c": "ts-a", "C": "", "i": -1, "x": "REJECTED", "X": "REJECTED", "z": "0", "T": 1}
    event["r"] = "STOP_PRICE_WOULD_TRIGGER_IMMEDIATELY"
    assert would_trigger(BinanceMessages(SCALE).execution_report(event).reason)
    unified = {"symbol": "AAA/USD", "id": "1", "status": "rejected", "info": event}
    assert would_trigger(CcxtMessages(SCALE, ["AAA/USD"]).update(unified, "ts-a").reason)


def test_the_notice_names_the_deepest_stop_within_each_price_band():
    wide = replace(LISTED, selling=PriceBand(Decimal("0.80000000")))
    narrow = replace(LISTED, symbol="BBB", selling=PriceBand(Decimal("0.9")))
    assert "down to 20 % below the current price; " in stops_notice([wide])
    assert "20 % below the current price in AAA, and 10 % below the current price in BBB" in stops_notice(
        [narrow, wide]
    )
    assert "below" not in stops_notice([LISTED])
