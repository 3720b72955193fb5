"""The status line, the banner and the captions."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.model.conditions import Condition
from core.model.node_status import StrategyStatus
from core.model.records import Severity
from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import Alert
from core.observe.client.place import LocalPlace
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.view import ViewBuilder
from tui.widgets.chrome import Banner, CaptionsLine, KeyBar, StatusLine


def test_a_swarm_does_not_trade_while_every_strategy_is_silent():
    session, builder = FakeSession(cycles=5), ViewBuilder()

    def word(steps, *silent):
        session.now_ns += 1_000_000_000
        session.advance(1)
        told = tuple(StrategyStatus("mine.py", "", steps, each, "ValueError", 0) for each in silent)
        snapshot = session.snapshot()
        snapshot = replace(snapshot, nodes=tuple(replace(node, strategies=told) for node in snapshot.nodes))
        return StatusLine().rows(builder.update(snapshot, session.now_ns), 80, 1)[0][-1].text.strip()

    assert word(10, 10, 10) == "strategy silent"
    assert word(20, 20, 15) == "trading"
    assert word(20, 20, 15) == "trading", "a step may take longer than a second"
    assert word(30, 30, 25) == "strategy silent"
    assert word(30, 30, 25) == "strategy silent"
    assert word(3, 0, 0) == "trading", "the node was started again"


def test_the_red_line_of_a_strategy_goes_once_it_answers_again():
    session, builder = FakeSession(cycles=5), ViewBuilder()
    for steps, silent, lines in ((100, 62, 1), (105, 62, 1), (130, 62, 0), (131, 63, 1)):
        session.now_ns += 1_000_000_000
        told, snapshot = (StrategyStatus("mine.py", "", steps, silent, "ValueError", 0),), session.snapshot()
        snapshot = replace(snapshot, nodes=tuple(replace(node, strategies=told) for node in snapshot.nodes))
        assert len(builder.update(snapshot, session.now_ns).alerts) == lines


@pytest.mark.slow
def test_frozen_figures_do_not_say_that_a_halted_swarm_trades_and_escape_goes_on():
    async def body(app, client, pilot):
        await pilot.press("space")
        client.session.trading = TradingState.HALTED
        first = (await settle(app, pilot)).partition("\n")[0]
        assert "FROZEN" in first
        assert first.split()[-1] == "halted"
        await pilot.press("escape")
        assert "FROZEN" not in await settle(app, pilot)

    drive(SIZES[1], body)


def view_with(**changes):
    session = FakeSession(cycles=1)
    return ViewBuilder().update(replace(session.snapshot(), **changes), session.now_ns)


def narrow_text(panel, view) -> str:
    lines = ["".join(part.text for part in row) for row in panel.rows(view, 80, 3)]
    assert len(lines) <= 3
    assert max(map(len, lines)) <= 80
    return " ".join(" ".join(lines).split())


@pytest.mark.parametrize("count", [1, 2, 3, 4])
def test_banners_keep_their_remedy_at_80_columns(count):
    shared = "swarm a also trades KO on this account, so each can undo the other's trades; `tradetui stop a` stops it"
    skew = "the swarm's clock is 3.0 s ahead of the exchange's; trading follows the exchange's clock; check NTP"
    view = view_with(trading=TradingState.REDUCING, trading_reason="by an operator", shared_account=shared)
    alerts = (*view.alerts, Alert(Severity.WARNING, skew, "clock skew"), Alert(Severity.WARNING, "another"))
    text = narrow_text(Banner(), replace(view, alerts=alerts[:count]))
    expected = (
        ("reducing, by an operator", "R or `tradetui resume` ends it"),
        ("swarm a also trades KO", "`tradetui stop a` stops it"),
        ("clock is 3.0 s ahead", "check NTP"),
    )
    for subject, remedy in expected[:count]:
        assert text.index(subject) < text.index(remedy)


@pytest.mark.parametrize("others", [0, 3])
def test_the_banner_of_a_crash_says_that_positions_stay_open_whatever_the_path(monkeypatch, others):
    monkeypatch.setattr("core.observe.client.place.is_alive", lambda *arguments: False)
    monkeypatch.setattr("core.observe.client.place.full_disk", lambda folder: "")
    monkeypatch.setattr("core.observe.client.place.SUPERVISOR_START_S", 0.0)
    for length in (5, 17, 18, 28, 70):
        session = Mock(directory=Path("s" * length), is_remote=lambda: False, read_events=lambda offset: ([], 0))
        view = view_with(phase=LocalPlace(session, read_only=True).read_news().phase)
        alerts = (view.alerts[0], *[Alert(Severity.WARNING, "another")] * others)
        assert "positions stay open" in narrow_text(Banner(), replace(view, alerts=alerts))


def test_what_is_injected_is_called_so_at_80_columns():
    captions = ("modelled liquidity", "sample headlines", "durability strict", "venue latency 20 ms (injected)")
    assert "venue latency 20 ms (injected)" in narrow_text(CaptionsLine(), view_with(captions=captions))
    captions += (*Condition.LOSSY_LINK.captions, "venue jitter 3 ms (injected)")
    text = narrow_text(CaptionsLine(), view_with(captions=captions))
    assert text == "Injected a lossy link, links +4 ms and 2 % loss venue latency 20 ms +1 more"


def test_a_wrapped_banner_keeps_its_command_in_one_line():
    rows = Banner().rows(view_with(trading=TradingState.HALTED, trading_reason="kill switch of the operator"), 80, 2)
    assert rows[1][0].text.strip() == "R or `tradetui resume` ends it"


@pytest.mark.parametrize("width", [80, 120, 200])
def test_the_top_line_names_the_zone_and_every_screen(width):
    snapshot = FakeSession(cycles=3).snapshot()
    (row,) = StatusLine().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), width, 1)
    assert {"signals", "UTC", "trading"} <= set("".join(part.text for part in row).split())


@pytest.mark.parametrize(("address", "is_offered"), [("", True), ("ws://127.0.0.1:9000", False)])
def test_tuning_is_not_offered_at_an_outside_venue(address, is_offered):
    snapshot = replace(FakeSession(cycles=3).snapshot(), settings={"venue_address": address})
    (row,) = KeyBar().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), 120, 1)
    assert any("tune" in part.text for part in row) == is_offered
