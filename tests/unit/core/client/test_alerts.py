"""Alerts about orders in doubt and about cycles that are denied entirely."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.client.alerts import alerts
from core.model.records import Severity
from tests.support.tui.fixtures import FakeSession


@pytest.mark.parametrize(
    ("to_resolve", "severity", "text"),
    [
        (0, Severity.WARNING, "2 orders are in doubt, so their instruments are not traded until the venue's records"),
        (1, Severity.ERROR, "1 order is in doubt, so its instrument is not traded: run `tradetui resolve`"),
    ],
)
def test_orders_in_doubt_notify_a_person(to_resolve: int, severity: Severity, text: str) -> None:
    taken = replace(FakeSession(cycles=3).snapshot(), orders_in_doubt=2, orders_to_resolve=to_resolve)
    (alert,) = alerts(taken, taken.taken_ns)
    assert alert.text.startswith(text)
    assert (alert.severity, bool(alert.kind)) == (severity, True)


def test_denied_cycles_notify_a_person_once_for_all_nodes() -> None:
    taken, text = FakeSession(cycles=3).snapshot(), "every order of the last 9 cycles was denied: clock skew"
    taken = replace(taken, nodes=tuple(replace(node, denied_cycles=text) for node in taken.nodes))
    assert [(each.text, each.kind) for each in alerts(taken, taken.taken_ns)] == [(text, "denied cycles")]
