"""The bounded memory of the steps at which orders were sent."""

from __future__ import annotations

from unittest.mock import Mock

from core.orders.gateway.sending.sent_steps import STEPS_KEPT, SentSteps


def test_a_forgotten_step_counts_as_sent_but_a_recent_gap_does_not() -> None:
    sent = SentSteps()
    sent.add(Mock(instrument=0, step=2 * number) for number in range(STEPS_KEPT + 1))
    assert [step for step in range(6) if sent.denials([Mock(instrument=0, step=step)])] == [0, 1, 2, 4]
    assert not sent.denials([Mock(instrument=1, step=2)])
