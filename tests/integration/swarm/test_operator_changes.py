"""What an operator changes in a trading swarm: the mode, while its leader dies or a member joins; and the limits."""

from __future__ import annotations

import asyncio
import io
from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.swarm.limits import set_limits, show_limits
from core.commands.swarm.members import add_node
from core.model.state.signed_changes import CONSENSUS_OF
from core.model.toggles import Consensus, Toggles
from core.session.store import Session, SessionError
from tests.support.processes.books import check_books
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.tiers import sized
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(400)]


def modes(swarm: RunningSwarm) -> set[Consensus]:
    return {CONSENSUS_OF[node.replica.mode] for node in swarm.snapshot().nodes if node.replica is not None}


async def left_half_way(swarm: RunningSwarm) -> None:
    """Interrupt the addition of a node once it is a member, before it has its vote."""

    class Interrupting(io.StringIO):
        def write(self, text: str, /) -> int:
            if "catching up with the log" in text:
                adding.cancel()
            return super().write(text)

    adding = asyncio.create_task(add_node(swarm.session, Console(file=Interrupting())))
    with pytest.raises(asyncio.CancelledError):
        await adding


async def runs_under(swarm: RunningSwarm, toggles: Toggles) -> None:
    """Wait for a cycle under `toggles`, in the mode that they name, on every node."""
    await until(lambda: swarm.client.cycles[-1].toggles == toggles, 60, f"a cycle under {toggles.label()}")
    await until(lambda: modes(swarm) == {toggles.consensus}, 120, f"every node in mode {toggles.consensus}")
    assert swarm.snapshot().toggles == toggles


async def narrowed(swarm: RunningSwarm, order_notional_max: float) -> None:
    """Set it, and wait until every node and the gateway obey."""
    heard = sum("applied the trading limits" in text for text in swarm.events())
    said = Console(file=io.StringIO(), width=200)
    await set_limits(swarm.session, {"order_notional_max": order_notional_max}, said)
    assert f"order_notional_max {order_notional_max:,.10g}" in said.file.getvalue()  # type: ignore[attr-defined]
    await until(
        lambda: sum("applied the trading limits" in text for text in swarm.events()) > heard,
        30,
        "the gateway obeys new limits",
    )
    shown = swarm.snapshot
    await until(lambda: shown().limits["order_notional_max"] == order_notional_max, 60, "the monitor shows it")


@pytest.mark.events_max(70_000, "the leader, the members and the mode change")
def test_a_switch_outlives_its_leader_and_a_change_of_members_and_limits_are_obeyed_in_both_modes(
    tmp_path: Path,
) -> None:
    async def sitting() -> Session:
        async with running_swarm(tmp_path, toggles="b,m=bft,p", pace=sized("4/s", full="10/s")) as swarm:
            await swarm.cycles(3)
            await switch_meanwhile(swarm)
            await narrow(swarm)
            await swarm.rest()
            said = Console(file=io.StringIO(), width=200)
            await show_limits(swarm.session, said)
            assert "15,000" in said.file.getvalue()  # type: ignore[attr-defined]
            return swarm.session

    session = asyncio.run(sitting())
    assert (session.folder("gateway") / "limits").is_file()
    check_books(session)


async def switch_meanwhile(swarm: RunningSwarm) -> None:
    """While the leader dies, and while a node is added."""
    before = swarm.snapshot().toggles
    raft = replace(before, consensus=Consensus.RAFT)
    asked = asyncio.create_task(swarm.client.set_toggles(raft))
    await asyncio.sleep(0.05)
    swarm.kill(f"node-{swarm.snapshot().leader}")
    await asked
    # Where the answer was lost with the leader: the same toggles once more change nothing.
    async with asyncio.timeout(60):
        while not (await swarm.client.set_toggles(raft)).startswith("now "):
            await asyncio.sleep(0.5)
    await runs_under(swarm, raft)
    await left_half_way(swarm)
    adding = asyncio.create_task(add_node(swarm.session, Console(file=io.StringIO())))
    for consensus in (Consensus.BFT, Consensus.AUTO, Consensus.RAFT, Consensus.AUTO):
        await swarm.client.set_toggles(replace(before, consensus=consensus))
        await asyncio.sleep(0.5)
    assert await adding == 4
    await swarm.client.set_toggles(before)
    await runs_under(swarm, before)
    assert not [text for text in swarm.events() if "the cycle failed" in text]


async def narrow(swarm: RunningSwarm) -> None:
    """By the command line's own code: nodes and gateway obey, orders shrink."""
    await narrowed(swarm, 20_000)
    with pytest.raises(SessionError, match="gross_exposure_soft"):
        await set_limits(swarm.session, {"gross_exposure_max": 10.0}, Console(file=io.StringIO()))
    known = {order.client_order_id for order in swarm.snapshot().orders}
    held = {row.instrument: row.quantity for row in swarm.snapshot().positions}
    await swarm.cycles(5)
    fresh = [order for order in swarm.snapshot().orders if order.client_order_id not in known]
    for order in reversed(fresh):
        side = 1 if order.side == "buy" else -1
        # A recording has no orders between two steps, so a reduction is not split.
        is_reduction = order.quantity <= -side * held[order.instrument]
        assert is_reduction or order.quantity * order.limit_price <= 20_000
        held[order.instrument] += side * order.filled_quantity
    await swarm.client.press("m")
    await until(lambda: swarm.client.cycles[-1].toggles.consensus == "raft", 60, "Raft")
    await narrowed(swarm, 15_000)
    swarm.kill("gateway")
    await until(lambda: not swarm.snapshot().gateway_connected, 60, "the gateway is away")
    await until(lambda: swarm.snapshot().gateway_connected, 60, "the gateway is back")
    await swarm.cycles(5)
