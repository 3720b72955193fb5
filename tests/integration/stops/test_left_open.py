"""`tradetui stop` names the positions that it leaves without a stop order, and warns of nothing else."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.hosts.stop import stop
from core.runtime.left_stops import read_left_open
from tests.support.agreement.rig import LONG_ABOVE_98, falling, trading

pytestmark = pytest.mark.virtual


@pytest.mark.parametrize("position", ["open", "closed"])
@pytest.mark.full
def test_only_an_open_position_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], position: str
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98) as rig:
            expected = [f"still open, with no stop order at the venue: {await rig.held():g} AAAUSDT"]
            if position == "closed":
                await rig.trade_bars()
                expected = []
            session = rig.swarm.session
            assert read_left_open(session, 0) is None
            output = io.StringIO()
            await stop(session, Console(file=output, width=200))
            lines = (capsys.readouterr().err + output.getvalue()).splitlines()
            assert lines == [*expected, f"{session.directory.name}: stopped"]

    asyncio.run(main())
