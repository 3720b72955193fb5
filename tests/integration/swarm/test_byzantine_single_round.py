"""With `o` on, a Byzantine cycle takes three message delays, and trades as it does in two rounds."""

from __future__ import annotations

import asyncio
from pathlib import Path
from statistics import mean

import pytest

from core.model.records import CycleRecord
from core.node.optimistic.vote_gate import VoteGate
from core.report.node_book import NodeBook, replay_node
from core.report.verify import verify
from core.runtime.session import Session
from tests.support.market.in_turn import flat_market
from tests.support.paths import REPOSITORY
from tests.support.processes.books import check_books
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

ONE_ROUND = "b,s,o,x,p,c"
TWO_ROUNDS = "b,s,x,p,c"
CYCLES = 60
WARM_UP_CYCLES = 20
"""The nodes relay their votes until they have measured their links."""
RESIZES_EACH_BAR = """\
import numpy as np
from tradetui import Strategy, Targets


class Resize(Strategy):
    def signals(self, market):
        return Targets(np.ones(len(market)), sizes=0.01 + 0.01 * (market.step % 2))
"""


def trade(folder: Path, cycles: int = CYCLES, **flags: object) -> tuple[list[CycleRecord], NodeBook]:
    """Return the records after the warm-up, and the log."""

    async def run() -> tuple[list[CycleRecord], NodeBook]:
        async with virtual_swarm(folder, cycles=cycles, **flags) as swarm:
            await until(lambda: swarm.last_cycle >= cycles, what="the last cycle")
            await swarm.rest()
            records = [each for each in swarm.client.cycles if each.cycle > WARM_UP_CYCLES]
        return records, check_books(swarm.session)

    return asyncio.run(run())


def period_ms(records: list[CycleRecord]) -> float:
    return (records[-1].started_ns - records[0].started_ns) / (records[-1].cycle - records[0].cycle) / 1e6


def fill_ms(records: list[CycleRecord]) -> float:
    return mean(time_ms for each in records if each.order_times for time_ms in each.order_times.filled_ms)


def single_round_share(book: NodeBook) -> float:
    return mean(not each.batch().opinions for each in book.decisions.values())


def orders_of(book: NodeBook) -> list[tuple[int, ...]]:
    return [
        (each.step, each.instrument, each.side, each.quantity, each.limit_price) for each in book.decisions.values()
    ]


def test_a_cycle_takes_three_message_delays_and_fills_sooner(tmp_path: Path) -> None:
    near, _ = trade(tmp_path / "near", toggles=ONE_ROUND, link="delay=20ms")
    far, _ = trade(tmp_path / "far", toggles=ONE_ROUND, link="delay=60ms")
    before, _ = trade(tmp_path / "before", toggles=TWO_ROUNDS, link="delay=20ms")
    assert 2.9 < (period_ms(far) - period_ms(near)) / 40 <= 3.3
    assert fill_ms(near) < fill_ms(before) - 30
    # The built-in agents see fills as they arrive, so only the number of orders is comparable.
    assert sum(each.orders_sent for each in near) == pytest.approx(sum(each.orders_sent for each in before), rel=0.1)


def test_a_strategy_gets_the_same_orders_in_one_round_as_in_two(tmp_path: Path) -> None:
    strategy = str(REPOSITORY / "docs/examples/moving_averages.py")
    _, one = trade(tmp_path / "one", cycles=25, toggles=ONE_ROUND, strategy=strategy)
    _, two = trade(tmp_path / "two", cycles=25, toggles=TWO_ROUNDS, strategy=strategy)
    assert single_round_share(one) > 0.5
    assert single_round_share(two) == 0
    assert orders_of(one) == orders_of(two)


@pytest.mark.parametrize("flags", [{"rules": 4}, {"fast_path": True}], ids=["rules 4", "fast path"])
def test_earlier_rules_and_the_fast_path_keep_two_rounds(tmp_path: Path, flags: dict[str, object]) -> None:
    _, book = trade(tmp_path, 5, toggles=ONE_ROUND, **flags)
    assert single_round_share(book) == 0


def test_three_nodes_return_to_one_round_after_their_leader_is_lost(tmp_path: Path) -> None:
    async def run() -> tuple[int, NodeBook]:
        async with virtual_swarm(tmp_path, toggles=ONE_ROUND, link="delay=20ms") as swarm:
            await swarm.cycles(5)
            first = await swarm.leader()
            with swarm.cut(f"node-{first}"):
                await swarm.cycles(15)
            await swarm.rest()
        return first, check_books(swarm.session)

    first, book = asyncio.run(run())
    batches = [each.batch() for each in book.decisions.values()]
    assert {each.proposer for each in batches if not each.opinions} == {first, (first + 1) % 4}


def test_live_bars_take_one_round_over_slow_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    data = str(flat_market(tmp_path))
    strategy = tmp_path / "resize.py"
    strategy.write_text(RESIZES_EACH_BAR, encoding="utf-8")
    flags = {"strategy": str(strategy), "toggles": ONE_ROUND, "link": "delay=60ms", "step": "1s"}

    async def run() -> Session:
        async with (
            running_exchange(tmp_path / "exchange", "--bar", "1s", "--data", data) as (_, address),
            virtual_swarm(tmp_path, market="binance:S00,S01", market_address=f"http://{address}", **flags) as swarm,
        ):
            await swarm.cycles(8)
            await swarm.rest()
        return swarm.session

    session = asyncio.run(run())
    assert verify(session).findings == []
    assert single_round_share(replay_node(session, 0)) > 0.5


@pytest.mark.parametrize(("abstainers", "leaders"), [({3}, {0}), ({2, 3}, {0, 1, 2})])
def test_trading_continues_while_nodes_abstain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abstainers: set[int], leaders: set[int]
) -> None:
    """One abstainer changes nothing. Two cost each leader its view, until one of the two leads."""
    vouches_for = VoteGate._vouches_for
    monkeypatch.setattr(
        VoteGate,
        "_vouches_for",
        lambda gate, batch: gate._opinions._node not in abstainers and vouches_for(gate, batch),
    )
    _, book = trade(tmp_path, 10, toggles=ONE_ROUND)
    assert {each.batch().proposer for each in book.decisions.values()} == leaders
