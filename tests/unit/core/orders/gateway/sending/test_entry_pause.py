from unittest.mock import Mock

from core.orders.gateway.sending.entry_pause import EntryPause


def paused_at_100_s(*, has_separate_funds=False):
    clock = Mock(return_value=100.0)
    pause = EntryPause(clock, has_separate_funds=has_separate_funds)
    pause.noticed()
    return pause, clock


def test_balances_that_may_still_lag_end_no_pause():
    pause, _ = paused_at_100_s()
    pause.compared(104.0, do_books_differ=False)
    assert pause.applies(since_close_s=0)
    pause.compared(105.0, do_books_differ=False)
    assert not pause.applies(since_close_s=0)


def test_the_pause_covers_every_bar_that_closed_before_the_log_had_the_trade():
    pause, clock = paused_at_100_s()
    pause.booked(7)
    pause.compared(105.0, do_books_differ=False)
    pause.logged(6)
    assert pause.applies(since_close_s=0)

    clock.return_value = 107.0
    pause.logged(7)
    clock.return_value = 109.0
    pause.logged(7)
    assert pause.applies(since_close_s=3)
    assert not pause.applies(since_close_s=1)


def test_a_trade_from_an_outage_pauses_entries_but_a_deposit_does_not():
    pause = EntryPause(lambda: 100.0, has_separate_funds=False)
    pause.compared(100.0, do_books_differ=True)
    pause.booked(7)
    assert not pause.applies(since_close_s=0)

    pause.listed()
    pause.compared(100.0, do_books_differ=True)
    assert pause.applies(since_close_s=0)


def test_trades_with_separate_funds_matter_only_if_they_reach_the_books():
    pause, _ = paused_at_100_s(has_separate_funds=True)
    assert not pause.applies(since_close_s=0)
    pause.compared(100.0, do_books_differ=True)
    assert pause.applies(since_close_s=0)
