"""An order leaves before its row in the journal is synced, and a power cut in between does no harm."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from core.orders.accounting.verify import verify
from core.orders.gateway.journal import OrderJournal
from net.storage.log import DurableLog
from tests.support.agreement.rig import AUTO, BEFORE_CLOSE_S, BYZANTINE, Rig
from tests.support.agreement.rounds import CLOSES, distant, time_to_fill_ms
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

FULL = pytest.mark.full
SQLITE_SYNCHRONOUS_FULL = 2


def slow_down_syncs(patch: pytest.MonkeyPatch, sync_s: float) -> None:
    """Add `sync_s` to each sync of a node's log and of the gateway's journal, but not of the exchange's."""
    sync_log = DurableLog._sync_file
    write_journal = OrderJournal.write

    def sync_slowly(log: DurableLog) -> None:
        sync_log(log)
        time.sleep(sync_s)

    def write_slowly(journal: OrderJournal, *arguments, **more) -> None:
        write_journal(journal, *arguments, **more)
        if journal._db.execute("PRAGMA synchronous").fetchone()[0] == SQLITE_SYNCHRONOUS_FULL:
            time.sleep(sync_s)

    patch.setattr(DurableLog, "_sync_file", sync_slowly)
    patch.setattr(OrderJournal, "write", write_slowly)


@pytest.mark.parametrize(("toggles", "syncs"), [(AUTO, 1), pytest.param(BYZANTINE, 2, marks=FULL)])
def test_the_syncs_from_a_bar_to_its_fills(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, syncs: int
) -> None:
    async def measure_ms(rig: Rig, sync_ms: int) -> float:
        with monkeypatch.context() as patch:
            slow_down_syncs(patch, sync_ms / 1e3)
            return min([await time_to_fill_ms(rig) for _ in range(2)])

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, delay_ms=0) as rig:
            slope = (await measure_ms(rig, 50) - await measure_ms(rig, 10)) / 40
            print(f"{toggles}: {slope:.2f} syncs")
            assert slope == pytest.approx(syncs, abs=0.2)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("toggles", "victim"),
    [(AUTO, "host"), *(pytest.param(*each, marks=FULL) for each in [(AUTO, "gateway"), (BYZANTINE, "host")])],
)
@pytest.mark.events_max(60_000, "processes restart")
def test_orders_whose_rows_are_lost_are_booked_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, victim: str
) -> None:
    write = OrderJournal.write
    lost = []

    def lose_unsynced(journal: OrderJournal, orders=(), *arguments, defers_sync: bool = False, **more) -> None:
        if defers_sync:
            lost.extend(orders)
        else:
            write(journal, orders, *arguments, **more)

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, exchange=("--latency", "300ms")) as rig:
            rig.begin_fault()
            step = rig._open_step()
            with monkeypatch.context() as patch:
                patch.setattr(OrderJournal, "write", lose_unsynced)
                rig.swarm.skip_to_close(before_s=BEFORE_CLOSE_S)
                await until(lambda: lost, what="an unsynced write", every_s=0.02)
                await asyncio.sleep(0.005)
            if victim == "gateway":
                rig.swarm.kill("gateway")
            else:
                await rig.account.crash(rig.swarm)
                rig.follow(await rig.account.resume(rig.swarm.session))
            await until(lambda: rig.is_settled(step), what=rig.summary)
            assert len(rig.orders()) == len(lost) == len(CLOSES), rig.summary()
            for node in rig.nodes.values():
                await until(lambda node=node: not node._state.open_decisions, what="every node's books")
                assert node._state.spec.quantity(node._state.portfolio.positions)[0] == await rig.held()
        assert verify(rig.swarm.session).findings == []

    asyncio.run(run())
