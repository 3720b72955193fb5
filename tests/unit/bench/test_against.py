"""The figures of the subject `against`, and the message delays of `tradetui bench all`, on synthetic swarms."""

from __future__ import annotations

import asyncio
import itertools
import sys
from collections.abc import Sequence
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from rich.console import Console

from core.exchanges.local.events import OrderAccepted, Traded
from core.lab.bench.harness import Run, collect
from core.lab.bench.installation import Installation
from core.lab.bench.latency.measure import Client
from core.lab.bench.published.page import sections_of
from core.lab.bench.rows import Row
from core.lab.bench.speed import delays, live_delays
from core.lab.bench.speed.alone import Speed, speed_of
from core.lab.bench.speed.live_steps import LiveStep
from core.lab.bench.speed.stepped import Settings, SteppedSwarm
from core.model.toggles import parse_toggles
from core.session.store import Session, SessionError
from tests.bench.commands.swarms import CASES
from tests.bench.screen import OperatedScreen
from tests.bench.speed import against, simultaneous
from tests.bench.speed.simultaneous import Efficiency


def cycle(number: int, leader: int = 0) -> Mock:
    return Mock(cycle=number, step=number - 1, leader=leader, started_ns=number * 10**8, wall_ms=100.0, orders_sent=2)


def accepted(order: int, step: int) -> OrderAccepted:
    return OrderAccepted(0, 0, order, "", 1, 0, 1, 1, 1, "IOC", step)


def traded(order: int, time_ms: int) -> Traded:
    return Traded(0, time_ms, order, 0, 1, 1, 0, is_maker=False)


def test_an_order_is_timed_from_the_start_of_its_own_cycle_to_its_last_trade() -> None:
    earlier_cycle = [accepted(1, step=0), traded(1, 210)]
    filled_during_the_next_cycle = [accepted(2, step=1), traded(2, 310), traded(2, 330)]
    unfilled = [accepted(3, step=1)]
    events = [*earlier_cycle, *filled_during_the_next_cycle, *unfilled, accepted(4, step=2), traded(4, 410)]
    assert speed_of([cycle(2), cycle(3, leader=1)], events) == Speed(
        period_ms=100.0, fill_ms=120.5, orders_per_cycle=2.0, fills_per_cycle=1.0, leader_changes=1
    )


def test_cycles_without_a_fill_have_no_time_to_the_fill() -> None:
    with pytest.raises(SessionError, match="no order of the measured cycles filled"):
        speed_of([cycle(1)], [accepted(1, step=0)])


def test_cpu_time_is_divided_among_the_cycles_between_its_two_readings(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Mock(cycles=[cycle(number) for number in range(1, 13)], trade_on=AsyncMock())

    def read_cpu_and_trade_on(session: Session) -> float:
        done = len(client.cycles)
        client.cycles += [cycle(number) for number in range(done + 1, done + 16)]
        return 7.0 + done / 50

    monkeypatch.setattr(simultaneous, "total_cpu_s", read_cpu_and_trade_on)
    found = asyncio.run(simultaneous.measure_efficiency(SteppedSwarm(Mock(), client), range(10, 20)))
    assert found.cycles_per_cpu_s == pytest.approx(50.0)


def test_a_stalled_swarm_ends_the_comparison(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.lab.bench.speed.stepped.SILENCE_MAX_S", 0.0)
    client = Mock(cycles=[cycle(1)], trade_on=AsyncMock(), snapshot=lambda: Mock(events=[Mock(text="no quorum")]))
    with pytest.raises(SessionError, match=r"gave up waiting for cycle 10.*no quorum"):
        asyncio.run(simultaneous.measure_efficiency(SteppedSwarm(Mock(), client), range(10, 20)))


@pytest.mark.filterwarnings("ignore:.*use of forkpty:DeprecationWarning")  # The other thread is pytest-xdist's.
def test_a_monitor_that_exits_is_not_waited_for(tmp_path: Path) -> None:
    async def wait() -> None:
        screen = OperatedScreen(Session(tmp_path))
        screen.start([sys.executable, "-c", ""])
        try:
            await screen.wait_for(b"never", 60.0)
        finally:
            await screen.stop()

    with pytest.raises(SessionError, match="has exited"):
        asyncio.run(wait())


@pytest.fixture
def synthetic(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace every measurement with one in which this installation is the faster."""
    our_rates = itertools.count(44)

    async def measure_alone(installation: Installation, settings: Settings, blocks: Sequence[range]) -> list[Speed]:
        is_fast = installation == Installation() and parse_toggles(settings["toggles"]).optimistic_execution
        link_ms = int(settings.get("link", "1").removeprefix("delay=").removesuffix("ms"))
        period_ms = 20.0 + (3 if is_fast else 6) * link_ms
        return [Speed(period_ms, period_ms + link_ms, 8.0, 7.0, 0) for _ in blocks]

    async def measure_pair(installations: Sequence[Installation], settings: Settings) -> dict[Installation, Efficiency]:
        return {each: Efficiency(40 if each.python else next(our_rates), 8.0) for each in installations}

    async def measure_block(client: Client, bars: int, open_venue: object) -> None:
        client.blocks_ms.append([30.0 if client.name == "old" else 20.0])

    async def measure_steps(installation: Installation, settings: Settings, bars: int, **_: object) -> list[LiveStep]:
        (speed,) = await measure_alone(installation, settings, [range(bars)])
        missed = LiveStep([], took_one_round=False)
        return [missed, *[LiveStep([speed.fill_ms] * 4, took_one_round=True)] * (bars - 1)]

    def seconds(installation: Installation) -> float:
        return 2.0 if installation.python else 1.0

    async def measure_monitor_start(installation: Installation) -> dict[str, float]:
        return {"drawn_cycle": seconds(installation)}

    monkeypatch.setattr(against, "measure_alone", measure_alone)
    monkeypatch.setattr(delays, "measure_alone", measure_alone)
    monkeypatch.setattr(live_delays, "measure_steps", measure_steps)
    monkeypatch.setattr(simultaneous, "measure_pair", measure_pair)
    monkeypatch.setattr(against, "measure_block", measure_block)
    monkeypatch.setattr(against, "measure_monitor_start", measure_monitor_start)
    monkeypatch.setattr(against, "measure_backtest", lambda each: {"command": seconds(each)})
    monkeypatch.setattr(against, "measure_start", lambda each, flags, cold: {"first_cycle": seconds(each)})
    monkeypatch.setattr(against, "python_of", str)
    monkeypatch.setattr(against, "check_same_python", Mock())
    monkeypatch.setattr(Installation, "compile_kernels", Mock())


def compare(*cases: str, pairs: int = 6) -> dict[str, Row]:
    run = Run(Console(quiet=True))
    rows = against.bench_against(run, "python", "old", cases, rounds=6, seconds=1.0, pairs=pairs, open_venue=Mock())
    return {row.name: row for row in asyncio.run(collect(rows, []))}


@pytest.mark.usefixtures("synthetic")
def test_the_interval_of_the_cpu_ratio_reflects_the_variation_between_pairs() -> None:
    row = compare("cpu", pairs=9)["against.simultaneous.cycles_per_cpu_s"]
    assert (row.ratio_lo, row.ratio, row.ratio_hi) == (45 / 40, 48 / 40, 51 / 40)


@pytest.mark.usefixtures("synthetic")
def test_delays_are_the_slope_between_the_two_links() -> None:
    rows = compare("bft-links")
    for name in ("against.bft.delays", "against.bft.delays.low", "against.bft.delays.high"):
        assert rows[name] == Row(name, "message delays", 3.0, "old", 6.0)
    assert rows["against.bft.fill_delays"].ours == 4.0
    assert rows["against.bft.link20ms.cycles_per_s"].ratio == pytest.approx(140 / 80)
    assert rows["against.bft.link60ms.fill_ms"].ratio == pytest.approx(440 / 260)


@pytest.mark.usefixtures("synthetic")
@pytest.mark.parametrize("case", [case for case in CASES if case not in against.SWARMS])
def test_a_case_shows_its_gain_on_the_page_and_has_no_interval_with_too_few_pairs(case: str) -> None:
    (section,) = sections_of(list(compare(case).values()), {})
    assert section.startswith("## Against another installation")
    assert "× faster (" in section
    assert "slower" not in section
    (section,) = sections_of(list(compare(case, pairs=2).values()), {})
    assert section.count("× faster (no interval)") == section.count("× faster") > 0


@pytest.mark.usefixtures("synthetic")
@pytest.mark.parametrize(("mode", "title"), [("raft", "Raft"), ("auto", "auto mode"), ("bft", "Byzantine")])
def test_the_page_has_the_delays_and_the_time_to_the_fill_of_each_mode(mode: str, title: str) -> None:
    (section,) = sections_of(asyncio.run(collect(delays.mode_rows(mode, short=True), [])), {})
    assert f"| {title}: whole cycle | message delays | 3 (3–3) | optimistic execution off | 6 (6–6) |" in section
    assert f"| {title}: time to the fill, link delay 20 ms | ms | 100 | optimistic execution off | 160 |" in section


@pytest.mark.usefixtures("synthetic")
@pytest.mark.parametrize(("plan", "orders", "share"), [(live_delays.FULL, 3.8, 95), (live_delays.SHORT, 3.778, 94.44)])
def test_the_page_has_the_live_delays_and_counts_missed_steps(
    plan: live_delays.LivePlan, orders: float, share: float
) -> None:
    rows = live_delays.live_rows(Run(Console(quiet=True)), "bft", plan=plan, open_venue=Mock())
    (section,) = sections_of(asyncio.run(collect(rows, [])), {})
    assert "| Byzantine: time to the fill | message delays | 4 (4–4) |" in section
    assert "| Byzantine: time to the fill, link delay 70 ms | ms | 300 |" in section
    assert f"| Byzantine: orders with a fill | orders per bar | {orders} |" in section
    assert f"| Byzantine: steps that took one round | % | {share} |" in section


@pytest.mark.usefixtures("synthetic")
def test_a_live_block_without_a_fill_is_an_error() -> None:
    plan = live_delays.LivePlan(swarms=1, blocks_per_swarm=2, bars_per_block=1)
    rows = live_delays.live_rows(Run(Console(quiet=True)), "auto", plan=plan, open_venue=Mock())
    with pytest.raises(SessionError, match="no order filled"):
        asyncio.run(collect(rows, []))
