"""Ten nodes on one address, while the exchange refuses their streams."""

from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path

import pytest

from core.orders.accounting.verify import verify
from core.session.store import Session
from tests.support.processes.swarm import running_swarm
from tests.support.venue.exchange_session import running_exchange
from tests.support.waiting import until

SYMBOLS = "BAC,CVX,GE,HD,JNJ,JPM,KO,PEP,PG,XOM"
"""The outage skips 600 recorded days. None of these quadruples meanwhile, which would rightly halt trading."""
REFUSED_S = int(os.environ.get("REFUSED_STREAMS_S", "600"))


@pytest.mark.prove
@pytest.mark.swarm
@pytest.mark.timeout(REFUSED_S + 600)
def test_ten_nodes_stay_below_the_limits_while_their_streams_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run it with `-s` to see the exchange's counters. REFUSED_STREAMS_S shortens the outage."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))

    async def sitting() -> Session:
        async with (
            running_exchange(tmp_path / "exchange", "--bar", "1s") as (venue, address),
            running_swarm(
                tmp_path, nodes=10, market=f"binance:{SYMBOLS}", market_address=f"http://{address}", toggles="optimised"
            ) as swarm,
        ):
            await swarm.cycles(3)
            venue.control.inject(f"refuse-streams {REFUSED_S}s")
            await until(lambda: not venue.control.status()["faults"], REFUSED_S + 60, "the streams are accepted again")
            print(json.dumps(venue.control.status()))
            await swarm.cycles(5)
            status = venue.control.status()
            print(json.dumps(status))
            limits = [row for row in status["rateLimits"] if row["rateLimitType"] != "ORDERS"]
            assert {row["rateLimitType"] for row in limits} >= {"REQUEST_WEIGHT", "CONNECTIONS"}
            assert all(0 < row["peak"] <= 0.8 * row["limit"] for row in limits), limits
            assert (status["refused"]["requests"], status["bans"]) == (0, 0)
            await swarm.rest()
            return swarm.session

    verdict = verify(asyncio.run(sitting()))
    assert verdict.is_clean, verdict.findings
