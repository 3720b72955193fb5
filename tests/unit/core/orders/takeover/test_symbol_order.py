"""A takeover from a session that had its symbols as they were typed."""

import json

import numpy as np
import pytest

from core.model.state.remembered import RememberedValues
from core.model.state.remembered_codec import encode_values
from core.orders.takeover.inheritance import Legacy
from core.orders.takeover.symbol_order import check_symbol_order, strategy_by_rows
from core.session.settings import ConfigError, load_settings
from core.session.store import create_session

UNSORTED = ("ETHUSDT", "BTCUSDT")


def check(market, symbols=UNSORTED, strategies=1, values=None, declared=None):
    remembered = RememberedValues({"old": encode_values(values)} if values else {})
    legacy = Legacy(name="monday", positions={}, remembered=remembered, strategies=strategies, symbols=symbols)
    check_symbol_order(load_settings(market=market, strategy="new.py"), [legacy], declared or {})


def test_the_unchanged_command_is_refused_until_its_symbols_are_sorted():
    with pytest.raises(ConfigError, match=r'market = "kraken:BTC/USDT,ETH/USDT".*tradetui start monday'):
        check("kraken:eth/usdt,btc/usdt")
    check("kraken:btc/usdt,eth/usdt")


def test_the_typed_order_is_free_unless_a_strategy_has_seen_unsorted_rows():
    check("binance:ETHUSDT,BTCUSDT", symbols=("BTCUSDT", "ETHUSDT"))
    check("binance:ETHUSDT,BTCUSDT", strategies=0)


@pytest.mark.parametrize("value", [[1.0, 2.0], np.zeros((5, 2)), {"peaks": (1, 2)}, [[1, 2]], {1: 9.5}])
def test_values_by_row_do_not_carry_over_to_other_rows(value):
    for declared in ({"new": ("peaks",)}, {}):
        with pytest.raises(ConfigError, match="rename the remembered `peaks`"):
            check("binance:BTCUSDT,ETHUSDT", values={"peaks": value}, declared=declared)
    check("binance:BTCUSDT,ETHUSDT", values={"peaks": value}, declared={"new": ("highs",)})


def test_values_by_name_carry_over():
    check("binance:BTCUSDT,ETHUSDT", values={"peaks": {"ETHUSDT": 1.0, "BTCUSDT": 2.0}, "count": 2})


def test_a_strategy_that_is_known_to_count_rows_is_refused_until_it_is_edited(tmp_path):
    file = tmp_path / "rows.py"
    file.write_text("ROW = 0\n")
    session = create_session(load_settings(strategy=str(file)), tmp_path / "monday")
    finding = {"dependence": "symbol order", "brief": "", "text": ""}
    (session.directory / "strategy-check.json").write_text(json.dumps([finding]))
    settings = load_settings(market="binance:BTCUSDT,ETHUSDT", strategy=str(file))

    def take_over():
        found = strategy_by_rows(session)
        legacy = Legacy(name="monday", positions={}, strategies=1, symbols=UNSORTED, strategy_by_rows=found)
        check_symbol_order(settings, [legacy], {})

    with pytest.raises(ConfigError, match="edit the strategy"):
        take_over()
    file.write_text("ROW = 1\n")
    take_over()
