"""The state machine takes remembered values only from a well-formed, new and undisputed decision."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.proposals import Veto
from core.model.rule_history import RULES_OF_REMEMBERED_VALUES
from core.model.state.remembered import PACKED_BYTES_MAX, pack
from core.model.state.remembered_codec import BYTES_MAX
from core.strategy.load import AGENTS_MAX
from tests.support.state.desk import Desk
from tests.support.state.machine import batch, committed, encoded

VALUES = {"tested": b"\x80"}


def decide(desk, packed, vetoes=None):
    rows = desk.propose(0)
    index = desk.state.applied_index
    decisions = replace(batch(rows, vetoes or {}), judged_index=index, remembered=packed)
    return desk.state.apply(committed(index + 1, encoded(decisions)))


def test_the_largest_values_of_the_most_strategies_fit():
    assert len(pack({f"{at:0255}": bytes(BYTES_MAX) for at in range(AGENTS_MAX)})) <= PACKED_BYTES_MAX


@pytest.mark.parametrize("packed", [b"\xc1", b"\x81\x01\x02", pack({"a": bytes(PACKED_BYTES_MAX)})], ids=range(3))
def test_malformed_values_void_the_entry(packed, tmp_path):
    assert "remembered values" in decide(Desk(tmp_path, "ones", [100]), packed).problem


def test_older_rules_refuse_values(tmp_path):
    desk = Desk(tmp_path, "ones", [100], rules=RULES_OF_REMEMBERED_VALUES - 1)
    assert "do not support" in decide(desk, pack(VALUES)).problem


@pytest.mark.parametrize(("veto", "expected"), [(Veto.VAR_BUDGET, VALUES), (Veto.BAR_DIFFERS, {})])
def test_a_veto_keeps_the_values_out_only_if_it_disputes_the_prices(veto, expected, tmp_path):
    desk = Desk(tmp_path, "Targets(ones, sizes=0.1)", [100])
    decide(desk, pack(VALUES), {0: veto})
    assert desk.state.remembered.latest == expected


def test_a_copy_of_a_decided_row_sets_no_values(tmp_path):
    desk = Desk(tmp_path, "ones", [100])
    decide(desk, None)
    decide(desk, pack(VALUES))
    assert not desk.state.remembered
