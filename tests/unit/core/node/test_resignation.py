"""How a leader resigns, whatever the reason."""

from __future__ import annotations

from unittest.mock import Mock, call

import pytest

from core.model.records import Severity
from core.node.resignation import Resigner
from tests.support.node_context import event_log


@pytest.mark.parametrize("error", [None, RuntimeError, ValueError])
def test_each_attempt_is_logged_and_picks_the_next_successor(error: type[Exception] | None) -> None:
    agreement = Mock()
    agreement.shell.resign.side_effect = error
    event = Mock()
    resigner = Resigner(agreement, event_log(event))
    reasons = ["its fit has failed", "it is overdue", "its fit has failed"]
    for reason in reasons:
        resigner.resign([3, 0], reason)
    assert agreement.shell.resign.call_args_list == [call(3), call(0), call(3)]
    assert event.call_args_list == [call(Severity.WARNING, f"resigning as leader: {reason}") for reason in reasons]
