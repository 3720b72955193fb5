"""The sentence at the top of the orders screen."""

from dataclasses import replace
from types import SimpleNamespace

from tests.support.tui.fixtures import FakeSession
from tui.ledger_poll import LedgerReading
from tui.widgets.orders.summary import ProfitHeadline


def test_no_profit_is_claimed_for_inherited_positions_before_the_first_cycle():
    snapshot = replace(FakeSession(seed=11, cycles=20).snapshot(), cycles_total=0)
    ((sentence,),) = ProfitHeadline().rows(SimpleNamespace(snapshot=snapshot, ledger=LedgerReading()), 80, 1)
    assert sentence.text.startswith("The profit is not known yet: values are at old prices")
