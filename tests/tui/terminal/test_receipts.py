"""When the monitor waits for its terminal."""

from __future__ import annotations

from tui.terminal.receipts import RETRY_S, WINDOW_CHARACTERS, Receipts


def responding() -> Receipts:
    receipts = Receipts()
    receipts.note_request(0.0)
    receipts.note_receipt()
    return receipts


def test_a_terminal_that_never_responds_gets_one_request_and_is_not_waited_for():
    receipts = Receipts()
    assert receipts.is_request_due(0.0)
    receipts.note_request(0.0)
    receipts.note_output(10 * WINDOW_CHARACTERS)
    assert not receipts.is_awaited
    assert not receipts.is_request_due(10 * RETRY_S)


def test_small_updates_need_no_receipt_until_they_add_up():
    receipts = responding()
    receipts.note_output(WINDOW_CHARACTERS - 1)
    assert not receipts.is_request_due(0.0)
    receipts.note_output(1)
    assert receipts.is_request_due(0.0)


def test_a_lost_receipt_is_requested_again_and_a_key_then_ends_the_wait():
    receipts = responding()
    receipts.note_request(0.0)
    receipts.note_key()
    assert not receipts.is_request_due(RETRY_S / 2)
    assert receipts.is_request_due(RETRY_S)
    receipts.note_request(RETRY_S)
    assert receipts.is_awaited
    receipts.note_key()
    assert not receipts.is_awaited
