"""Each episode of a live market's trouble raises one alert that names it, and at most one when it ends."""

from __future__ import annotations

from dataclasses import replace

from core.commands.launch.alert_lines import AlertLines
from core.model.node_status import InstrumentStatus, MarketStatus
from core.model.records import OrderRow, OrderState, PositionRow, SwarmSnapshot
from core.observe.client.alerts import alerts
from core.observe.client.trading_verdict import TradingStatus, trading_verdict
from core.observe.recorder.notify.instruments import LATE_LOOKS, REFUSAL_LOOKS
from core.observe.recorder.notify.watch import IDLE_LOOKS, RULES_LOOKS, AlertWatch
from tests.support.tui.fixtures import FakeSession
from tui.widgets.orders.trading import position_rows

HEALTHY = FakeSession(seed=3, cycles=5).snapshot()
SYMBOLS = ("AAA", "BBB", "CCC")


def live(problem: str = "", missed: int = 0, **states: str) -> SwarmSnapshot:
    out = tuple(InstrumentStatus(symbol, state, "a reason", 7) for symbol, state in states.items())
    market = MarketStatus(1_000, 5.0, 0, 0, missed, problem, out, len(out) == len(SYMBOLS))
    positions = tuple(PositionRow(symbol, 3.0, 10.0, 11.0, 0.0, 3.0) for symbol in SYMBOLS[:2])
    return replace(HEALTHY, positions=positions, nodes=tuple(replace(node, market=market) for node in HEALTHY.nodes))


def every(state: str, **more: object) -> SwarmSnapshot:
    return live(**dict.fromkeys(SYMBOLS, state), **more)


class Recorder:
    def __init__(self) -> None:
        self.watch, self.cycles = AlertWatch(), HEALTHY.cycles_total
        assert self.kinds(live(), 3) == []

    def kinds(self, snapshot: SwarmSnapshot, looks: int = 5, *orders: OrderRow) -> list[str]:
        found = []
        for _ in range(looks):
            self.cycles += not snapshot.nodes[0].market.is_all_out
            found += self.watch.look(replace(snapshot, cycles_total=self.cycles), orders, snapshot.taken_ns)
        return [alert.kind for alert in found]


def test_a_halt_is_one_alert_also_if_an_order_was_refused_and_its_end_is_another() -> None:
    recorder = Recorder()
    reason = "the venue has no fresh quote (BBB)"
    refused = replace(HEALTHY.orders[0], instrument="BBB", state=OrderState.DENIED, reason=reason)
    assert recorder.kinds(live(), 1, refused) == []
    assert recorder.kinds(live(BBB="halted"), 2 * RULES_LOOKS) == ["BBB is halted"]
    assert recorder.watch.is_trading
    assert recorder.kinds(live(BBB="delisted")) == ["BBB is delisted"]
    assert recorder.kinds(live(BBB="halted")) == []
    assert recorder.kinds(live()) == ["resumed: BBB"]
    assert recorder.kinds(live(BBB="halted")) == ["BBB is halted"]


def test_a_symbol_that_is_late_again_and_again_is_one_alert() -> None:
    recorder, found = Recorder(), []
    for _ in range(20):
        found += recorder.kinds(live(BBB="late"), 1) + recorder.kinds(live(), 9)
    assert found == ["BBB is late"]
    assert recorder.kinds(live(), LATE_LOOKS + 20) + recorder.kinds(live(BBB="late")) == ["BBB is late"]


def test_a_late_symbol_that_turns_out_to_be_halted_is_reported_as_halted_only() -> None:
    recorder = Recorder()
    assert recorder.kinds(live(BBB="late"), 1) + recorder.kinds(live(BBB="halted")) == ["BBB is halted"]


def test_an_outage_is_one_alert_whatever_it_causes() -> None:
    recorder = Recorder()
    found = recorder.kinds(live("the stream ended"), 1)
    found += recorder.kinds(every("late", problem="the stream ended", missed=1), 2 * IDLE_LOOKS)
    assert not recorder.watch.is_trading
    found += recorder.kinds(live(missed=60, CCC="late"))
    back = live(missed=60)
    one_behind = replace(back, nodes=(live("the stream ended", 60).nodes[0], *back.nodes[1:]))
    found += recorder.kinds(one_behind, 8) + recorder.kinds(back, 2 * IDLE_LOOKS)
    assert found == ["no prices"]
    assert recorder.watch.is_trading


def test_an_outage_too_short_for_an_alert_is_reported_by_its_missed_steps() -> None:
    recorder = Recorder()
    assert recorder.kinds(every("late", missed=1), 1) + recorder.kinds(live(missed=2)) == ["missed steps"]


def test_a_halt_of_all_symbols_is_one_alert_also_if_the_stream_falls_silent_and_they_resume_in_turn() -> None:
    recorder = Recorder()
    assert recorder.kinds(every("halted", problem="silence"), 2 * IDLE_LOOKS) == ["all instruments halted"]
    assert trading_verdict(every("halted")).status is TradingStatus.NOT_TRADING
    assert recorder.kinds(live(missed=60, CCC="halted")) == ["resumed: AAA, BBB"]
    assert recorder.kinds(live(missed=60)) == ["resumed: CCC"]


def test_the_monitor_marks_a_position_in_a_halted_symbol_as_stale() -> None:
    snapshot = live(BBB="halted", CCC="late")
    lines = ["".join(part.text for part in row) for row in position_rows(snapshot, 40, 8)]
    assert [line.split()[:3] for line in lines[1:]] == [
        ["AAA", "3", "+3.00"],
        ["BBB", "halted", "3"],
        ["at", "the", "last"],
        ["profit", "+6.00", "1"],
    ]
    assert "1 stale" in lines[-1]
    assert [alert.text for alert in alerts(snapshot, snapshot.taken_ns)] == [
        "BBB is halted: a reason; the others trade on; the position of 3 has a stale price",
        "CCC is late: a reason; the others trade on",
    ]


def changed(snapshot: SwarmSnapshot, **fields: object) -> SwarmSnapshot:
    nodes = tuple(replace(node, market=replace(node.market, **fields)) for node in snapshot.nodes)
    return replace(snapshot, nodes=nodes)


def test_refused_requests_are_one_alert_per_episode_and_a_ban_is_another() -> None:
    recorder = Recorder()
    limited, banned = (changed(live(), refusal_status=status, refusal_pause_s=120.0) for status in (429, 418))
    assert recorder.kinds(limited) + recorder.kinds(live(), 60) + recorder.kinds(limited) == ["requests refused (429)"]
    assert recorder.kinds(banned) == ["requests refused (418)"]
    assert recorder.watch.is_trading
    assert recorder.kinds(live(), REFUSAL_LOOKS + 1) + recorder.kinds(limited) == ["requests refused (429)"]
    (shown,) = alerts(replace(limited, nodes=(*limited.nodes[:-1], banned.nodes[-1])), limited.taken_ns)
    assert shown.text.startswith("the exchange has banned this IP address (418): requests pause for 120 s")


def test_the_others_are_not_said_to_trade_without_prices_or_during_a_halt() -> None:
    late = live(BBB="late")
    silent = changed(late, age_ms=9_000.0)
    assert "has streamed nothing for any instrument" in alerts(silent, silent.taken_ns)[0].text
    for snapshot in (
        silent,
        changed(late, steps_behind=3),
        live("closed", BBB="late"),
        replace(late, trading="halted"),
    ):
        (text,) = (each.text for each in alerts(snapshot, snapshot.taken_ns) if each.kind == "BBB is late")
        assert "trade on" not in text


def test_a_run_prints_each_outage_once_with_its_cause() -> None:
    trouble, out = AlertLines(), every("late", problem="the stream ended")
    seconds = enumerate(([live()] * 60 + [out] * 60) * 2)
    lines = [
        line
        for at, each in seconds
        for line in trouble.lines(replace(each, cycles_total=at + 1), now_s=at, now_ns=each.taken_ns)
    ]
    text = "no prices for any instrument (AAA, BBB, CCC): the stream ended; trading resumes when they return"
    assert lines == [text, f"no longer true: {text.partition(';')[0]}", text]
