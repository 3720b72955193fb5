"""What `tradetui flatten` refuses, and what it reports."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from core.model.node_status import RuleNotice
from core.model.records import OrderState
from core.observe.client.flatten import instruments_named, what_remains
from core.session.store import SessionError
from tests.support.command_line import said
from tests.support.sessions.node_reports import SESSION


@pytest.mark.parametrize("symbols", ["", ",", " "])
def test_an_empty_list_of_symbols_does_not_mean_all(capsys, monkeypatch, symbols: str) -> None:
    code, _, err = said(capsys, monkeypatch, "flatten", "--yes", "--symbols", symbols)
    assert code == 2
    assert "--symbols names no instrument" in err


def test_a_misspelt_symbol_is_refused() -> None:
    snapshot = SESSION.snapshot()
    with pytest.raises(SessionError, match="does not trade NOPE"):
        instruments_named(snapshot, [snapshot.positions[0].instrument, "NOPE"])


def test_dust_is_explained_and_not_waited_for() -> None:
    snapshot, cycles = SESSION.snapshot(), count()
    row = replace(snapshot.positions[0], quantity=4.0)
    notices = (RuleNotice(row.instrument, "", f"{row.instrument}: it is dust", False),)
    nodes = tuple(replace(node, rule_notices=notices) for node in snapshot.nodes)
    dusty = replace(snapshot, positions=(row,), nodes=nodes)
    client: Any = SimpleNamespace(snapshot=lambda: replace(dusty, cycles_total=next(cycles)))
    is_flat, lines = asyncio.run(asyncio.wait_for(what_remains(client, [0], 3_600), 60))
    assert (is_flat, lines[0]) == (False, f"remains: 4 {row.instrument}: it is dust")


def test_a_position_that_remains_is_shown_with_the_reason_of_its_latest_order() -> None:
    snapshot = SESSION.snapshot()
    row = replace(snapshot.positions[0], quantity=4.0)
    order = replace(snapshot.orders[0], instrument=row.instrument, state=OrderState.REJECTED)
    orders = (replace(order, reason="no funds"), replace(order, reason="an older reason"))
    client: Any = SimpleNamespace(snapshot=lambda: replace(snapshot, positions=(row,), orders=orders))
    assert asyncio.run(what_remains(client, [0], 0))[1][0].endswith("the last order ended with: no funds")
