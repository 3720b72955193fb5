"""Screen 4 reads the ledger seldom, shows its figures, and says why if it has none."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.observe.ledger.bot_results import BotResults
from core.observe.ledger.round_trips import RoundTrip
from core.observe.ledger.trade_statistics import curve_results, trade_statistics
from core.session.store import SessionError
from tests.support.tui.fixtures import FakeSession
from tui.ledger_poll import PAUSE_NS_MIN, LedgerPoll, LedgerReading
from tui.view import ViewBuilder
from tui.widgets.orders.closed_trades import ClosedTradesPanel
from tui.widgets.orders.profit import ProfitPanel
from tui.widgets.orders.summary import ProfitHeadline

SNAPSHOT = FakeSession(seed=5, cycles=30).snapshot()
RESULTS = SNAPSHOT.results
TRIPS = [
    RoundTrip("A", 1, 0, 1, reason, 1, 1.0, 1_000.0, 1_000.0 + profit, 0.0)
    for reason, profit in (("signal", 200), ("signal", 100), ("stop loss", -120))
]
STATISTICS = trade_statistics(TRIPS, curve_results([0, 1, 365.25 * 86_400e9], [1_000, 900, 1_180]))
BOT = BotResults(
    sessions=3,
    began_ns=0,
    is_complete=True,
    equity=SNAPSHOT.equity,
    profit=180.0,
    total_return=0.18,
    statistics=STATISTICS,
)


class Reader:
    error: Exception | None = None

    async def read(self, last_step: int) -> BotResults:
        if self.error is not None:
            raise self.error
        return BOT


def shown(panel, reading: LedgerReading, width: int = 120, height: int = 10) -> list[str]:
    view = replace(ViewBuilder().update(SNAPSHOT, SNAPSHOT.taken_ns), ledger=reading)
    return [panel.heading(view), *("".join(part.text for part in row) for row in panel.rows(view, width, height))]


def test_the_ledger_is_read_again_only_after_a_change_and_a_pause() -> None:
    poll = LedgerPoll(Reader(), is_replay=False)
    later = replace(SNAPSHOT, results=replace(RESULTS, turnover=RESULTS.turnover + 1))
    assert poll.begin_if_due(SNAPSHOT, 0)
    assert not poll.begin_if_due(later, 0), "one reading at a time"
    asyncio.run(poll.read(SNAPSHOT, 0))
    assert not poll.begin_if_due(later, PAUSE_NS_MIN - 1)
    assert not poll.begin_if_due(
        replace(SNAPSHOT, results=replace(RESULTS, step=RESULTS.step + 1)), 2 * PAUSE_NS_MIN
    ), "only prices changed"
    assert not poll.begin_if_due(SNAPSHOT, 100 * PAUSE_NS_MIN)
    assert poll.begin_if_due(later, 100 * PAUSE_NS_MIN)


def test_a_failed_reading_is_explained_and_tried_again() -> None:
    reader = Reader()
    reader.error = SessionError("the journal is damaged")
    poll = LedgerPoll(reader, is_replay=False)
    asyncio.run(poll.read(SNAPSHOT, 0))
    assert shown(ClosedTradesPanel(), poll.latest)[1] == "no ledger: the journal is damaged; see `tradetui pnl`"
    assert poll.begin_if_due(SNAPSHOT, 100 * PAUSE_NS_MIN)


@pytest.mark.parametrize(("is_replay", "cause"), [(True, "a replay"), (False, "another host")])
def test_a_monitor_without_the_sessions_folder_counts_no_trades(is_replay, cause) -> None:
    poll = LedgerPoll(None, is_replay=is_replay)
    heading, note, *_ = shown(ClosedTradesPanel(), poll.latest)
    assert (heading, cause in note, poll.begin_if_due(SNAPSHOT, 0)) == ("Round trips", True, False)


def test_the_figures_cover_all_sessions_and_give_their_age_once_there_are_newer_trades() -> None:
    reading = LedgerReading(BOT, read_ns=SNAPSHOT.taken_ns - 7 * 10**9, turnover=RESULTS.turnover)
    assert shown(ClosedTradesPanel(), reading, width=80)[:3] == [
        "Round trips: 2 of 3 won",
        "annual return +18.00%  profit factor 2.50  average win +150  average loss -120",
        "2 by signal +300  1 by stop loss -120",
    ]
    assert shown(ClosedTradesPanel(), replace(reading, turnover=0.0))[0] == "Round trips: 2 of 3 won (7 s ago)"


def test_the_profit_follows_the_equity_and_gives_its_age_until_a_transfer_is_read() -> None:
    poll = LedgerPoll(Reader(), is_replay=False)
    asyncio.run(poll.read(SNAPSHOT, SNAPSHOT.taken_ns - 7 * 10**9))
    earlier = replace(poll.latest, results=replace(BOT, equity=SNAPSHOT.equity - 20))
    assert shown(ProfitHeadline(), earlier)[1].startswith("Gained 200 (+18.00%) since 1970-01-01. ")
    before_deposit = replace(earlier, paid_in=earlier.paid_in - 20)
    assert shown(ProfitHeadline(), before_deposit)[1].startswith("Gained 180 (+18.00%) since 1970-01-01, as of 7 s ago")
    assert poll.begin_if_due(replace(SNAPSHOT, equity=SNAPSHOT.equity + 20), SNAPSHOT.taken_ns + 2 * PAUSE_NS_MIN)


def test_the_screen_has_one_drawdown() -> None:
    text = " ".join(
        shown(ProfitPanel(), LedgerReading(BOT), height=20) + shown(ClosedTradesPanel(), LedgerReading(BOT))
    )
    assert text.count("largest drawdown") == 1
    assert "largest drawdown of all sessions -100 (10.00%)" in text
