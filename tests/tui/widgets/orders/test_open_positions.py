"""Open positions, their stops and the age of their prices, on the screens and in `tradetui status`."""

import io
from dataclasses import replace

import msgpack
import pytest
from rich.console import Console

from core.commands.hosts.status import print_positions
from core.model.records import StopState
from core.observe.recorder.recording import pack_snapshot, snapshot_from_dict
from tests.support.tui.positions import CLOSE, drawn, live_snapshot, position
from tui.polls import BookPoll
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.orders.summary import ProfitHeadline
from tui.widgets.orders.trading import PositionsPanel

SNAPSHOT = live_snapshot()
QUOTED = replace(SNAPSHOT, quotes={"AAPL": 97.0, "AMD": 102.0, "KO": 102.0})


def words(**changes) -> str:
    return " ".join(drawn(OpenPositionsPanel(), replace(SNAPSHOT, **changes), width=76).split())


def test_a_small_window_and_status_say_what_the_stops_risk_and_which_position_has_none():
    output = io.StringIO()
    print_positions(SNAPSHOT, Console(file=output, width=40))
    for text in (words(), " ".join(output.getvalue().split())):
        assert "every stop is hit, 850 (0.85% of equity) is lost, excluding gaps and fees." in text
        assert "No stop: KO, worth 1,020." in text
        assert "AAPL 100 100.00 102.00 +200" in text
        assert "at close 95.00 700 120.00" in text
        assert "105.00 150" in text
    assert "at close, trailing 105.00" in output.getvalue()


@pytest.mark.parametrize("panel", [OpenPositionsPanel, ProfitHeadline, PositionsPanel])
def test_a_price_is_current_or_dated(panel):
    assert "at current prices" in drawn(panel(), QUOTED)
    assert f"at {CLOSE}" in drawn(panel(), QUOTED, now_ns=QUOTED.taken_ns + 10**10)
    assert f"partly at {CLOSE}" in drawn(panel(), replace(SNAPSHOT, quotes={"KO": 1.0}))
    assert f"at {CLOSE}" in drawn(panel(), snapshot_from_dict(msgpack.unpackb(pack_snapshot(QUOTED))))


def test_a_quote_moves_the_profit_and_the_risk():
    text = words(quotes=QUOTED.quotes)
    assert "100.00 97.00 -300" in text
    assert "every stop is hit, 350 " in text


def test_a_stop_that_is_passed_or_off_says_so():
    assert "passed 95.00" in words(quotes={"AAPL": 94.0})
    halted = words(trading="halted")
    assert "off 95.00" in halted
    assert "Stop off for AAPL, AMD: trading is halted" in halted
    both = words(trading="halted", quotes={"AAPL": 94.0})
    assert "off, passed 95.00" in both
    assert "Already beyond the stop, and not closed: AAPL." in both


def test_the_chart_leaves_a_closed_position_unless_the_user_chose_it():
    sold = (position("AAPL", 0.0), position("KO", 10.0))
    poll = BookPoll()
    poll.follow(SNAPSHOT.positions)
    assert poll.instrument == "AAPL"
    poll.follow(sold)
    assert poll.instrument == "KO"
    poll.choose("AAPL")
    poll.follow(sold)
    assert poll.instrument == "AAPL"


def test_an_unknown_stop_differs_from_none():
    bare = position("KO", 10.0)
    assert "No position has a stop; 1,020 is unprotected." in words(positions=(bare,))
    assert "The stops are unknown" in words(positions=(replace(bare, stop=StopState.UNKNOWN),))
