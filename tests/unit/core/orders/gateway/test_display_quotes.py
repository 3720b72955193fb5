"""A stream that may have stalled gives monitors no current price."""

from types import SimpleNamespace

import pytest

from core.orders.gateway import display_quotes
from tests.support.state.machine import SPEC


@pytest.mark.parametrize("has_heartbeat", [False, True])
def test_an_unchanged_book_stays_current_only_with_a_heartbeat(monkeypatch, has_heartbeat):
    books = SimpleNamespace(middle=lambda at: None if at else 100.0, book=lambda at: ([(99, 1)], [(101, 1)]))
    quotes = display_quotes.DisplayQuotes(SPEC, books, has_heartbeat=has_heartbeat)
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(display_quotes, "time", clock)
    assert quotes.current() == {SPEC.symbols[0]: 100 * SPEC.tick_sizes[0]}
    clock.monotonic = lambda: display_quotes.UNCHANGED_S_MAX + 1
    assert bool(quotes.current()) == has_heartbeat
