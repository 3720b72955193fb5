"""Injected faults: false opinions, which change a decision only from two nodes in four, and invented trades."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from core.model.orders.rules import OrderGrid
from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, Side, Veto, tally
from core.model.records import CAPTIONS, Fault
from core.model.state.limits import limits_for_equity
from core.model.state.portfolio import Portfolio
from core.node.faults import contrary, invented_trade
from core.session.store import Session


def judged(vetoes: list[Veto]) -> tuple[np.ndarray, np.ndarray]:
    proposals, opinions = np.zeros(len(vetoes), PROPOSAL_DTYPE), np.zeros(len(vetoes), OPINION_DTYPE)
    for rows in (proposals, opinions):
        rows["step"], rows["instrument"], rows["side"] = 7, np.arange(len(vetoes)), Side.BUY
    opinions["veto"], opinions["confidence"] = vetoes, 0.25
    return proposals, opinions


def test_a_lie_is_the_opposite_of_what_was_judged_and_leaves_the_judgement_alone() -> None:
    _, opinions = judged([Veto.NONE, Veto.PRICE_BAND])
    lies = contrary(opinions)
    assert lies["veto"].tolist() == [Veto.MEMORY, Veto.NONE]
    assert lies["side"].tolist() == [Side.SELL, Side.SELL]
    assert (lies["confidence"] == 1.0).all()
    assert opinions["veto"].tolist() == [Veto.NONE, Veto.PRICE_BAND]
    assert lies[["step", "instrument"]].tolist() == opinions[["step", "instrument"]].tolist()


def test_one_liar_of_four_denies_nothing_and_saves_nothing() -> None:
    proposals, opinions = judged([Veto.NONE, Veto.PRICE_BAND])
    honest = {0: opinions, 1: opinions}
    assert tally(proposals, honest | {2: contrary(opinions)}, 4).tolist() == [Veto.NONE, Veto.PRICE_BAND]
    two = {0: opinions, 1: contrary(opinions), 2: contrary(opinions)}
    assert tally(proposals, two, 4).tolist() == [Veto.MEMORY, Veto.NONE], "as the threshold says"


def test_every_fault_has_a_caption() -> None:
    assert CAPTIONS.keys() == set(Fault) - {Fault.NONE}


@pytest.mark.parametrize(
    ("cash", "held", "expected"),
    [(10**7, 0, (Side.BUY, 50, 1_005)), (1, 100, (Side.SELL, 60, 995)), (1, 0, (Side.HOLD, 0, 0))],
)
def test_an_invented_trade_suits_the_venue_and_a_spot_account(cash, held, expected) -> None:
    portfolio = Portfolio(2, cash)
    portfolio.positions[0] = held
    grids = [OrderGrid(order_lots=10, price_ticks=5, value_min_quanta=50_000), OrderGrid(1, is_stopped=True)]
    limits = replace(limits_for_equity(10**7), short_max_bps=0)
    state = SimpleNamespace(portfolio=portfolio, limits=limits, venue_rules=SimpleNamespace(grids=grids))
    holds, _ = judged([Veto.NONE, Veto.NONE])
    holds["side"] = Side.HOLD
    changed = invented_trade(holds, [1_000, 1_000], state)
    assert changed[["side", "quantity", "limit_price"]].tolist() == [expected, (Side.HOLD, 0, 0)]
    assert not holds["side"].any()


def test_a_fault_is_stored_until_it_is_cleared(tmp_path) -> None:
    session = Session(tmp_path)
    session.set_fault(1, Fault.INVENTING)
    assert session.read_faults() == {1: Fault.INVENTING}
    session.set_fault(1, Fault.NONE)
    assert session.read_faults() == {}
