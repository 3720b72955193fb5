"""`tradetui stop` names the positions that it leaves without a stop order, and warns of nothing else."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from rich.console import Console

from core.commands.hosts.stop import stop
from core.observe.client.link import SwarmLink
from core.session.store import Session
from tests.support.agreement.rig import LONG_ABOVE_98, falling, trading
from tests.support.stops.situation import Stage
from tests.support.waiting import until

pytestmark = pytest.mark.virtual


def stop_as_if_on_several_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the command read the positions from the members' reports. The supervisor still ends the members."""

    async def hear_members(link, say) -> list[str]:
        await until(lambda: link.snapshot().gateway_connected and link.has_heard_linked, what="the reports")
        return []

    monkeypatch.setattr(Session, "is_remote", lambda session: True)
    monkeypatch.setattr("core.observe.client.remote.stop.stop_members", hear_members)


@pytest.mark.parametrize("position", ["open", "closed", "dust"])
@pytest.mark.parametrize("hosts", ["one", "several"])
@pytest.mark.full
def test_only_an_open_position_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], position: str, hosts: str
) -> None:
    async def main() -> None:
        exchange = ("--inject", "min-value AAAUSDT 500")
        closes = {"AAA": falling}
        flags = {"reconcile_interval_s": 1, "existing_holdings": "trade"}  # The dust is bought by hand.
        async with trading(tmp_path, monkeypatch, closes, LONG_ABOVE_98, exchange=exchange, **flags) as rig:
            expected = [f"still open, with no stop order at the venue: {await rig.held():g} AAAUSDT"]
            if position != "open":
                await rig.trade_bars()
                expected = []
            if position == "dust":
                await rig.account.trade_by_hand("AAAUSDT", 8)
                await rig.account.trade_by_hand("AAAUSDT", -6)
                await until(lambda: rig.swarm.client.snapshot().positions[0].quantity == 2, what="the booking")
            session = rig.swarm.session
            if hosts == "several":
                stop_as_if_on_several_hosts(monkeypatch)
            output = io.StringIO()
            await stop(session, Console(file=output, width=200))
            lines = (capsys.readouterr().err + output.getvalue()).splitlines()
            assert lines == [*expected, f"{session.directory.name}: stopped"]

    asyncio.run(main())


@pytest.mark.full
def test_several_hosts_warn_if_no_gateway_has_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98) as rig:
            stop_as_if_on_several_hosts(monkeypatch)
            monkeypatch.setattr(SwarmLink, "last_gateway_report", None)
            output = io.StringIO()
            await stop(rig.swarm.session, Console(file=output, width=200))
            printed = capsys.readouterr().err + output.getvalue()
            assert "no gateway has confirmed it: 100 AAAUSDT" in printed
            assert "any open position stays at the venue" in printed

    asyncio.run(main())


@pytest.mark.parametrize("others", [pytest.param("run", marks=pytest.mark.full), "are down"])
def test_stopping_one_host_says_what_protects_each_position(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], others: str
) -> None:
    async def main() -> None:
        async with Stage(tmp_path, monkeypatch, "raft").situation() as swarm:
            await swarm.enter()
            await swarm.check_books()
            output = io.StringIO()
            with monkeypatch.context() as patch:
                patch.setattr(Session, "is_remote", lambda session: True)
                if others == "run":
                    patch.setattr("core.commands.hosts.stop.stop_session", AsyncMock(return_value=True))
                await stop(swarm.rig.swarm.session, Console(file=output, width=200), local=True)
            printed = capsys.readouterr().err + output.getvalue()
            assert "AAAUSDT: a stop order for 100 at 95 rests at the venue" in printed
            assert "while the swarm is stopped" not in printed
            assert ("this host cannot tell" in printed) == (others == "are down")

    asyncio.run(main())
