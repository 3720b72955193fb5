"""What a caller of release 0.1 passes or receives takes effect in the parts that do the work now."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock, patch

from core.report.evidence import Evidence
from net.consensus.raft.progress import Progress, ProgressState
from tests.support.gateway.scripted_exchange import ScriptedExchange
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder


def test_evidence_counts_its_orders_from_the_cycles() -> None:
    cycles = (SimpleNamespace(orders_filled=3, orders_rejected=1),)
    evidence = Evidence(*range(6), SimpleNamespace(cycles=cycles * 2), None, cycles, {}, 1, 1, ())
    assert evidence.orders_ended == {"filled": 3, "rejected": 1}
    assert evidence.all_orders_ended == {"filled": 6, "rejected": 2}


def test_a_probe_index_becomes_the_probing_state() -> None:
    first = (1, True, 9, 4, 0.0, 0.0, 4, 4, 0, 0.0)
    assert Progress(*first, 9) == Progress(*first, probe=9) == Progress(*first, ProgressState.PROBE, 9)
    assert Progress(*first, None) == Progress(*first)


def test_a_view_samples_equity_once_per_second() -> None:
    snapshot, builder = FakeSession(cycles=3).snapshot(), ViewBuilder()
    for half_seconds in range(5):
        now_ns = snapshot.taken_ns + half_seconds * 500_000_000
        view = builder.build(replace(snapshot, taken_ns=now_ns, equity=100.0 + half_seconds), now_ns)
    assert view.equity == (100.0, 102.0, 104.0)


def test_a_cycle_takes_reports_from_an_agreement_that_has_them() -> None:
    def reports(agreement: object) -> object:
        orders = Mock(take_reports=lambda since: "from the orders")
        cycle = import_module("core.cycle").Cycle(0, Mock(), Mock(), Mock(), Mock(), orders, agreement, Mock(), Mock())
        return cycle._take_reports()

    assert reports(Mock(take_reports=lambda: "from the agreement")) == "from the agreement"
    assert reports(object()) == "from the orders"


def test_the_binance_connector_handles_the_events_of_its_connection(tmp_path: Path) -> None:
    exchange, handler = ScriptedExchange(), Mock()

    async def use() -> None:
        async with exchange.running():
            connector = exchange.connector(tmp_path)
            await connector.connect(handler)
            connection = connector._client.wire._connection
            handler.reset_mock()
            connector.opened(connection)
            connector.drained(Mock())
            connector.closed(Mock(), "another connection")
            assert handler.mock_calls == []
            connector.drained(connection)
            handler.drained.assert_called_once_with()
            with patch.object(connection, "abort") as abort:
                connector.message(connection, b"not JSON")
            abort.assert_called_once()
            connector.closed(connection, "cut")
            handler.lost.assert_called_once()
            connection.close("done")
            await connector.close()

    asyncio.run(use())
