"""Changed trades are counted by reason, and each reason names a setting that exists."""

from __future__ import annotations

from core.model.cuts import Cut
from core.model.proposals import Veto
from core.model.trade_changes import ChangeCount, TradeChanges, changes_to_dict
from core.session.settings import Settings


def test_every_cut_and_veto_is_explained_and_names_real_settings() -> None:
    changes = TradeChanges()
    changes.add_cuts(Cut)
    changes.add_vetoes(Veto)
    changes.add_unfilled(partly=True)
    changes.add_unfilled(partly=False)
    counts = changes.counts()
    assert len(counts) == len(Cut) + len(set(Veto) - {Veto.NONE, Veto.DUPLICATE}) + 2
    assert all(each.meaning for each in counts)
    named = {name for each in counts for name in each.setting.split(", ")}
    others = {"", "Targets(rebalance=False)", "Targets(sizes=…)", "limit_prices", "tradetui resume"}
    assert named - set(Settings.model_fields) == others


def test_counts_are_grouped_by_kind_with_the_most_frequent_first() -> None:
    changes = TradeChanges([ChangeCount("cut", "order limit", 2)])
    changes.add_vetoes([Veto.POSITION_LIMIT, Veto.NONE, Veto.DAILY_LOSS])
    changes.add_cuts([Cut.CASH, Cut.ORDER_LIMIT])
    found = changes_to_dict(changes.counts())
    assert [(each["kind"], each["reason"], each["count"]) for each in found.pop("reasons")] == [
        ("cut", "order limit", 3),
        ("cut", "cash", 1),
        ("vetoed", "daily loss", 1),
        ("denied", "position limit", 1),
    ]
    assert found == {"cut": 4, "vetoed": 1, "denied": 1, "unfilled": 0}


def test_a_denial_by_the_gateway_names_the_same_setting() -> None:
    assert ChangeCount("denied", "gateway: position limit", 1_200).sentence() == (
        "1,200 denied (gateway: position limit): the position would have become too large; see position_notional_max"
    )


def test_a_reason_of_a_later_release_is_shown_without_explanation() -> None:
    assert ChangeCount("cut", "new", 1).sentence() == "1 cut (new)"
