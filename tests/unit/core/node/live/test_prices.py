"""Four nodes agree on each instrument's state, in virtual time, and one symbol's trouble does not reach the other."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any
from unittest.mock import Mock, patch

import numpy as np
import pytest

from core.market.live.pause import Pause
from core.model.instrument_state import Cause
from core.model.market.symbol_rules import UNLISTED
from core.model.proposals import OPINION_DTYPE, Side, Veto
from core.model.records import Fault
from core.model.rules import NEWEST_RULES
from core.model.state.entries import DecisionBatch
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.vote_check import ContentVerdict, judge_content
from core.node.instruments_out import instruments_out
from core.node.live.prices import LivePrices
from core.node.opinions import OpinionKind, OtherBarsError, bars_in
from net.messages import Application
from tests.support.market.bad_day import BadDayExchange, true_bar
from tests.support.node_context import node_context, opinions_of
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.machine import KEYS, SPEC, committed, encoded, make_state, proposals
from tests.support.state.venue_rules import publish
from tests.support.state.venue_rules import rules as order_rules

pytestmark = pytest.mark.slow
NODES = range(4)


@dataclass
class Decided:
    step: int
    delay_ms: int
    """From the end of the step to its decision."""
    ordered: list[int]
    vetoes: tuple[int, ...]


class Node:
    def __init__(self, swarm: Swarm, number: int) -> None:
        self.swarm, self.number = swarm, number
        self.state = make_state(replace(SPEC, step_ms=swarm.exchange.market.step_ms), swarm.rules)
        self.fault, self.events = Fault.NONE, list[str]()
        self.opinions = opinions_of(
            number, wire=self, judge=self._judge, sign=lambda text: KEYS[number].sign(text).signature
        )

    def start(self) -> None:
        self.feed, self.bars = self.swarm.exchange.feed()
        context = node_context(node=self.number, state=self.state, event=lambda _, text: self.events.append(text))
        self.prices = LivePrices(
            context,
            market=self.swarm.exchange.market,
            feed=self.feed,
            bars=self.bars,
            trader=Mock(),
            wire=self,
            pause=Pause(),
        )
        self.running = asyncio.create_task(self.prices.run())

    def _judge(self, step: int, rows: np.ndarray, asked_ns: int) -> np.ndarray:
        row = self.bars.first + step
        assert self.bars.closes(row - 251, row + 1).min() > 0, "a strategy can read its whole history"
        opinions = np.zeros(rows.size, OPINION_DTYPE)
        opinions["step"], opinions["instrument"] = rows["step"], rows["instrument"]
        return opinions

    def broadcast(self, peer_ids: Sequence[int], message: Application, *, round_id: int = 0) -> None:
        for peer in peer_ids:
            self.swarm.tasks.append(asyncio.create_task(self.swarm.nodes[peer].receive(self.number, message)))

    async def receive(self, sender: int, message: Application) -> None:
        await asyncio.sleep(0.001)
        if message.kind == OpinionKind.ANSWER:
            self.opinions.deliver(sender, message)
        elif message.kind != OpinionKind.REQUEST:
            self.prices.deliver(sender, message)
        elif (own := await self.prices.own_bars(bars_in(message), message.step)) is not None:
            self.opinions.deliver(sender, message, own)


class Swarm:
    """The leader proposes to buy one lot of each instrument at every step."""

    def __init__(self, step: str, rules: int) -> None:
        self.exchange, self.rules = BadDayExchange(step), rules
        self.nodes = [Node(self, number) for number in NODES]
        self.leader = self.nodes[0]
        self.tasks: list[asyncio.Task[None]] = []
        self.overruled = 0
        for node in self.nodes:
            node.start()

    async def trade(self, steps: int) -> list[Decided]:
        """Lead until just before the end of the `steps`-th step from now."""
        found: list[Decided] = []
        end_ms = self.exchange.market.closing_ms(self.exchange.step + steps) - 10
        try:
            async with asyncio.timeout((end_ms - self.exchange.true_clock.now_ms()) / 1e3):
                while True:
                    try:
                        found.append(await self.decide(await self.leader.prices.next_step()))
                    except OtherBarsError as error:
                        self.overruled += 1
                        self.leader.prices.overruled(error.bars)
        except TimeoutError:
            for task in self.tasks:
                assert not task.done() or task.result() is None
            return found

    async def decide(self, step: int, *, ignores_peers: bool = False) -> Decided:
        leader = self.leader
        rows = leader.prices.held(proposals(step, *((at, Side.BUY, 1, true_bar(step, at)[3]) for at in (0, 1))))
        asked = leader.prices.question_of_step(step)
        if ignores_peers:
            opinions = await leader.opinions.begin(step, rows, asked, 0, 0).done
        else:
            opinions = await leader.opinions.ask(step, rows, asked)
        bars = leader.prices.question(rows)
        payload = encoded(
            DecisionBatch(step, leader.number, rows, opinions, *leader.state.judge_limits(rows, bars), bars)
        )
        entry = committed(leader.state.applied_index + 1, payload)
        for node in self.nodes:
            assert judge_content(node.state, payload, leads=False) is ContentVerdict.ACCEPT
            applied = node.state.apply(entry)
            node.prices.decided(leads=node is leader)
        delay_ms = self.exchange.clock.now_ms() - self.exchange.market.closing_ms(step)
        return Decided(step, delay_ms, [each.instrument for each in applied.accepted], applied.vetoes)

    def states(self) -> dict[str, str]:
        """Return the state of each instrument that is not trading, after checking that all nodes agree."""
        assert len({node.state.state_hash() for node in self.nodes}) == 1
        return {each.symbol: each.state for each in self.leader.prices.status.instruments}


def play(script: Callable[[Swarm], Awaitable[Any]], step: str = "1s", rules: int = NEWEST_RULES) -> None:
    async def main() -> None:
        swarm = Swarm(step, rules)
        await swarm.trade(1)
        assert [each.ordered for each in await swarm.trade(3)] == [[0, 1]] * 3
        await script(swarm)

    run_virtually(main())


@pytest.mark.parametrize(
    ("step", "status", "state"),
    [("1s", "BREAK", "halted"), ("2s", "BREAK", "halted"), ("1s", "gone", "delisted"), ("5s", "gone", "delisted")],
)
def test_a_healthy_symbol_trades_at_every_step_of_the_other_ones_halt(step: str, status: str, state: str) -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.halt(1, status)
        mark = int(swarm.leader.state.marks[1])
        during = await swarm.trade(6)
        assert [each.ordered for each in during] == [[0]] * 6
        assert max(each.delay_ms for each in during[1:]) < 50
        assert swarm.states() == {"BBB": state}
        assert swarm.leader.state.marks[1] == mark
        swarm.exchange.resume(1)
        after = await swarm.trade(6)
        assert [each.ordered[:1] for each in after] == [[0]] * 6
        assert (after[-1].ordered, swarm.states()) == ([0, 1], {})
        assert swarm.leader.prices.status.steps_missed == 0
        assert swarm.exchange.readings <= 4 * 5, "all nodes of a host share a budget of one request per second"
        assert sum(text.startswith(f"BBB is {state}") for text in swarm.leader.events) == 1

    play(script, step)


def test_a_symbol_that_streams_empty_bars_while_it_is_halted_is_not_traded() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.statuses[1] = "HALT"
        assert (await swarm.trade(4))[-1].ordered == [0]
        assert swarm.leader.prices.status.instruments[0].reason == "the exchange reports the status HALT"

    play(script)


def test_nodes_with_an_old_reading_of_the_listings_do_not_bring_a_halt_back() -> None:
    async def never(groups: object) -> None:
        await asyncio.Event().wait()

    async def script(swarm: Swarm) -> None:
        swarm.exchange.halt(1)
        await swarm.trade(4)
        for node in swarm.nodes[2:]:
            node.feed.listings._reader = never
        swarm.exchange.resume(1)
        await swarm.trade(5)
        assert swarm.states() == {}
        swarm.leader = swarm.nodes[3]
        assert [each.ordered for each in await swarm.trade(3)] == [[0, 1]] * 3

    play(script)


@pytest.mark.parametrize("delay_ms", [400, 3_000])
def test_a_late_symbol_delays_the_other_once_and_its_bars_are_filled_in(delay_ms: int) -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.delays_ms[1] = delay_ms
        during = await swarm.trade(8)
        assert [each.ordered for each in during] == [[0]] * 8
        assert [each.delay_ms < 50 for each in during] == [False] + [True] * 7
        (status,) = swarm.leader.prices.status.instruments
        assert (status.state, status.since_step, status.is_notable) == ("late", during[0].step, True)
        swarm.exchange.delays_ms[1] = 30
        after = await swarm.trade(7)
        assert (len(after), after[-1].ordered, swarm.overruled) == (7, [0, 1], 0)
        bars = swarm.leader.bars
        assert [bars.bar(bars.first + each.step, 1) for each in during] == [true_bar(each.step, 1) for each in during]

    play(script)


def test_a_symbol_that_trades_at_every_other_step_is_not_waited_for() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.delays_ms[1] = 10
        swarm.exchange.has_bar = lambda step, at: at == 0 or step < 3 or step % 2 == 0
        during = (await swarm.trade(12))[2:]
        assert [each.ordered for each in during] == [[0] if each.step % 2 else [0, 1] for each in during]
        assert len(during) == 10
        assert max(each.delay_ms for each in during) < 50

    play(script)


def late_bar_warnings(swarm: Swarm) -> list[str]:
    return [text for text in swarm.leader.events if "use a longer --step" in text]


@pytest.mark.parametrize("delay_ms", [1_007, 2_500, 8_000])
def test_bars_that_all_arrive_too_late_to_trade_raise_one_warning(delay_ms: int) -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.delays_ms = [delay_ms, delay_ms]
        assert not any(each.ordered for each in (await swarm.trade(40))[1:])
        assert len(late_bar_warnings(swarm)) == 1

    play(script)


def test_steps_without_any_bar_are_not_blamed_on_late_bars() -> None:
    async def script(swarm: Swarm) -> None:
        since = swarm.exchange.step
        swarm.exchange.has_bar = lambda step, at: not since < step < since + 20
        assert (await swarm.trade(30))[-1].ordered == [0, 1]
        swarm.exchange.is_streaming, swarm.exchange.failing = False, {0, 1}
        await swarm.trade(20)
        swarm.exchange.is_streaming, swarm.exchange.failing = True, set()
        assert (await swarm.trade(10))[-1].ordered == [0, 1]
        assert not late_bar_warnings(swarm)

    play(script)


def test_an_outage_of_all_symbols_is_decided_once_and_its_steps_are_missed() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.is_streaming, swarm.exchange.failing = False, {0, 1}
        assert [each.ordered for each in await swarm.trade(6)] == [[]]
        assert swarm.states() == {"AAA": "late", "BBB": "late"}
        assert swarm.leader.prices.status.is_all_out
        swarm.exchange.is_streaming, swarm.exchange.failing = True, set()
        assert (await swarm.trade(3))[-1].ordered == [0, 1]
        assert swarm.leader.bars.known(0, swarm.leader.bars.first + swarm.exchange.step).all()

    play(script)


def test_a_halt_outlasts_a_restart_of_all_nodes_and_a_change_of_leader() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.halt(1, "gone")
        await swarm.trade(4)
        status, snapshot = swarm.leader.prices.status.instruments, take_snapshot(swarm.leader.state)
        for node in swarm.nodes:
            node.running.cancel()
        await asyncio.sleep(260)  # longer than a node looks back
        swarm.nodes = [Node(swarm, number) for number in NODES]
        for node in swarm.nodes:
            restore_snapshot(node.state, snapshot)
            node.start()
        swarm.leader = swarm.nodes[2]
        assert [each.ordered for each in await swarm.trade(3)][-3:] == [[0]] * 3
        assert swarm.leader.prices.status.instruments == status
        row = swarm.leader.bars.first + swarm.exchange.step - 1
        assert swarm.leader.bars.closes(row, row + 1)[0, 1] == swarm.leader.state.marks[1]

    play(script)


@pytest.mark.parametrize("cause", [Cause.NO_BAR, Cause.BREAK, Cause.DELISTED])
def test_a_lying_leader_cannot_change_the_state_of_a_healthy_symbol(cause: Cause) -> None:
    """It asks before the step has ended, when no honest node has the bar yet."""

    async def script(swarm: Swarm) -> None:
        step = swarm.exchange.step
        swarm.leader.feed.carry(step)
        swarm.leader.prices._leading = step, [cause, cause]
        decided = await swarm.decide(step, ignores_peers=True)
        assert decided.vetoes == (Veto.BAR_DIFFERS, Veto.BAR_DIFFERS)
        assert swarm.states() == {}
        assert "the leader leaves out AAA" in swarm.nodes[1].events[-1]

    play(script)


def test_a_leader_that_alone_lacks_a_symbols_bars_takes_those_of_its_peers() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.leader.feed.pass_on = lambda take, bar: take(bar) if bar[3] < 1_100 else None
        assert [each.ordered for each in await swarm.trade(4)] == [[0, 1]] * 4

    play(script)


@pytest.mark.parametrize("fault", [Fault.NO_PRICES, Fault.LATE_PRICES, Fault.WRONG_PRICES])
def test_a_leader_with_faulty_prices_marks_nothing_as_late(fault: Fault) -> None:
    async def script(swarm: Swarm) -> None:
        swarm.leader.fault = fault
        assert [each.ordered for each in await swarm.trade(5)] == [[0, 1]] * 5

    play(script)


def test_a_clock_that_is_an_hour_ahead_for_a_moment_does_not_stop_trading_for_an_hour() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.clock.error_ms = 3_600_000
        assert await swarm.trade(4) == []
        swarm.exchange.clock.error_ms = 0
        assert [each.ordered for each in await swarm.trade(4)][-3:] == [[0, 1]] * 3
        swarm.exchange.is_streaming = False
        await swarm.trade(10)
        bars = swarm.leader.bars
        assert bars.known(0, bars.first + swarm.exchange.step - 7).all(), "missing bars are requested again"

    play(script)


def test_a_long_step_waits_for_a_symbol_that_was_late_just_before() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.delays_ms[1] = 6_000
        assert [each.ordered for each in await swarm.trade(2)] == [[0], [0]]
        swarm.exchange.delays_ms[1] = 2_500
        assert [each.ordered for each in await swarm.trade(1)] == [[0, 1]]
        assert swarm.overruled == 0

    play(script, "15s")


@pytest.mark.parametrize(("status", "expected"), [("HALT", "halted"), (UNLISTED, "delisted")])
def test_a_halt_that_only_the_gateway_sees_deserves_an_alert(status: str, expected: str) -> None:
    state = make_state(replace(SPEC, step_ms=1_000))
    publish(state, order_rules(), order_rules(status=status))
    for cause in (Cause.NONE, Cause.NO_BAR):
        state.live_bars.causes[1] = cause
        assert [(each.symbol, each.state, each.is_notable) for each in instruments_out(state)] == [
            ("BBB", expected, True)
        ]


@pytest.mark.parametrize(("newest", "behind"), [(-2, 0), (-1, 0), (0, 1), (500, 100)])
def test_a_node_without_bars_is_late_only_by_those_that_have_closed(newest: int, behind: int) -> None:
    async def main() -> None:
        node = Swarm("1s", NEWEST_RULES).leader
        node.feed.newest_closed = lambda: newest
        assert node.prices.status.steps_behind == behind

    run_virtually(main())


def test_a_leader_whose_clock_falls_behind_the_log_does_not_trade_a_step_again() -> None:
    async def script(swarm: Swarm) -> None:
        leader = swarm.leader
        decided = await swarm.decide(await leader.prices.next_step())
        true_ms = leader.feed.now_ms
        leader.feed.now_ms = lambda: true_ms() - 300
        assert await leader.prices.next_step() == decided.step + 1

    play(script)


def hold_both(swarm: Swarm) -> None:
    for node in swarm.nodes:
        node.state.portfolio.positions[:2] = 1


async def trade_through_outage(swarm: Swarm, closes: int, ends_s: tuple[float, float]) -> list[Decided]:
    """Miss `closes` closes. Each instrument's requests work again `ends_s` after the last, but the stream does not."""
    exchange = swarm.exchange
    await asyncio.sleep(1)
    await swarm.decide(await swarm.leader.prices.next_step())
    exchange.is_streaming = False
    exchange.failing = {0, 1}
    last_close_s = exchange.market.closing_ms(exchange.step + closes - 1) / 1e3
    for instrument, end_s in enumerate(ends_s):
        asyncio.get_running_loop().call_at(last_close_s + end_s, exchange.failing.remove, instrument)
    return await swarm.trade(closes)


def play_long_bars(script: Callable[[Swarm], Awaitable[Any]]) -> None:
    """Run `script` just before the first close of five-minute bars, with a position in both instruments."""

    async def main() -> None:
        swarm = Swarm("5m", NEWEST_RULES)
        hold_both(swarm)
        await swarm.trade(1)
        await script(swarm)

    # Polling ten times per second would take most of the test's time.
    with patch("core.market.live.bar_feed.LOOK_S", 1.0), patch("core.market.live.listing_watch.CHECK_S", 10.0):
        run_virtually(main())


@pytest.mark.parametrize(("closes", "ends_s"), [(1, (85, 85)), (2, (85, 85)), (1, (3, 11))])
def test_a_long_bar_is_traded_whole_soon_after_an_outage(closes: int, ends_s: tuple[float, float]) -> None:
    async def script(swarm: Swarm) -> None:
        (decided,) = await trade_through_outage(swarm, closes, ends_s)
        assert decided.ordered == [0, 1]
        assert decided.delay_ms / 1e3 < max(ends_s) + 32

    play_long_bars(script)


def test_a_long_bar_waits_for_a_held_instrument_every_time_but_not_for_ever() -> None:
    async def script(swarm: Swarm) -> None:
        swarm.exchange.delays_ms[1] = 12_000
        assert [each.ordered for each in await swarm.trade(2)] == [[0, 1]] * 2
        swarm.exchange.delays_ms[1] = 100_000
        (decided,) = await swarm.trade(1)
        assert decided.ordered == [0]
        assert decided.delay_ms < 21_000

    play_long_bars(script)
