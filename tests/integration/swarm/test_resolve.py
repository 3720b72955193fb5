"""`tradetui resolve` on a swarm whose FIX venue loses an order."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from core.client.alerts import alerts
from core.market.load import load_market
from core.model.scale import MarketScale
from core.protocols.credentials import load_credentials
from core.protocols.fix.connection import FixConnection
from core.protocols.fix.message import FixMessage
from core.runtime.settings import load_settings
from core.venue.process import ReplayedPrices, Venue
from core.venue.settings import VenueSettings
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.virtual.plugin import ALSO_REAL
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(200)]


async def resolve(swarm: RunningSwarm, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [str(Path(sys.executable).with_name("tradetui")), "resolve", str(swarm.session.directory), *arguments]
    return await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=60)


@ALSO_REAL
def test_a_lost_order_blocks_its_instrument_until_an_operator_resolves_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        data = load_market(load_settings().data)
        scale = MarketScale.of(data.spec.symbols, data.spec.tick_size, data.spec.lot_size)
        venue = Venue(VenueSettings(tmp_path / "venue", tmp_path / "venue.json"), scale, ReplayedPrices(data))
        await venue.start()
        keys, orders = load_credentials(tmp_path / "venue.json"), list[tuple[str, str]]()
        monkeypatch.setenv("TRADETUI_VENUE_API_KEY", keys.api_key)
        monkeypatch.setenv("TRADETUI_VENUE_API_SECRET", keys.secret)
        place = venue.fix._handlers["D"]

        def lose_the_first(connection: FixConnection, owner: int, message: FixMessage) -> None:
            orders.append((message.text(11), message.text(55)))
            if len(orders) > 1:
                place(connection, owner, message)

        venue.fix._handlers["D"] = lose_the_first
        away = {"gateway_protocol": "fix", "venue_address": f"tcp://127.0.0.1:{venue.fix_port}", "pace": "5/s"}
        try:
            async with running_swarm(tmp_path, **away, order_lifetime_s=3) as swarm:
                await swarm.told("cannot limit how late an order may arrive")
                await until(lambda: swarm.snapshot().orders_to_resolve == 1, 60, "the order is in doubt")
                snapshot, (lost, symbol) = swarm.snapshot(), orders[0]
                assert "orders in doubt" in [alert.kind for alert in alerts(snapshot, snapshot.taken_ns)]
                listed = (await resolve(swarm)).stdout
                assert lost in listed
                assert "needs an operator" in listed
                await until(lambda: len(orders) > 20, 60, "other instruments trade")
                assert [each for _, each in orders].count(symbol) == 1
                while (done := await resolve(swarm, "--all")).returncode:
                    assert "may still be on its way" in done.stderr
                    await asyncio.sleep(4)
                assert "closed without a fill" in done.stdout
                await until(lambda: [each for _, each in orders].count(symbol) > 1, 60, "its instrument trades again")
                assert [name for name, _ in orders].count(lost) == 1
        finally:
            await venue.stop()

    asyncio.run(work())
