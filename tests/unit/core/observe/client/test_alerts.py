"""Alerts about orders in doubt, cycles that are denied entirely, and accused nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.books import BooksCheck, BooksState
from core.model.node_status import Accusation
from core.model.records import Severity
from core.observe.client.alerts import accused, alerts
from tests.support.tui.fixtures import FakeSession


@pytest.mark.parametrize(
    ("to_resolve", "severity", "text"),
    [
        (0, Severity.WARNING, "2 orders are in doubt, so their instruments have no entries until the venue's"),
        (1, Severity.ERROR, "1 order is in doubt, so its instrument has no entries: run `tradetui resolve`"),
    ],
)
def test_orders_in_doubt_notify_a_person(to_resolve: int, severity: Severity, text: str) -> None:
    taken = replace(FakeSession(cycles=3).snapshot(), orders_in_doubt=2, orders_to_resolve=to_resolve)
    (alert,) = alerts(taken, taken.taken_ns)
    assert alert.text.startswith(text)
    assert (alert.severity, bool(alert.kind)) == (severity, True)


def test_a_lasting_difference_in_the_books_notifies_a_person() -> None:
    taken = replace(FakeSession(cycles=3).snapshot(), books=BooksCheck(BooksState.DIFFERENT, ("3,000 AA less",)))
    (alert,) = alerts(taken, taken.taken_ns)
    assert alert.text.startswith("the account holds 3,000 AA less than the swarm's books")
    assert (alert.severity, alert.kind) == (Severity.ERROR, "books differ")


def test_a_surplus_that_is_not_booked_has_an_alert_of_its_own() -> None:
    taken = replace(FakeSession(cycles=3).snapshot(), books=BooksCheck(BooksState.DIFFERENT, (), ("5 AA more",)))
    (alert,) = alerts(taken, taken.taken_ns)
    assert alert.text.startswith("the account holds 5 AA more than the swarm's books")
    assert (alert.severity, alert.kind) == (Severity.WARNING, "surplus not booked")


def test_denied_cycles_notify_a_person_once_for_all_nodes() -> None:
    taken, text = FakeSession(cycles=3).snapshot(), "every order of the last 9 cycles was denied: clock skew"
    taken = replace(taken, nodes=tuple(replace(node, denied_cycles=text) for node in taken.nodes))
    assert [(each.text, each.kind) for each in alerts(taken, taken.taken_ns)] == [(text, "denied cycles")]


@pytest.mark.parametrize(
    ("reported_voters", "accusers", "is_proven"),
    [
        pytest.param([4] * 7, 2, True, id="learners do not count"),
        pytest.param([7] * 3, 2, False, id="voters that are not listed count"),
        pytest.param([7] * 3, 3, True, id="f + 1 of seven"),
        pytest.param([1, 4, 4, 4], 1, False, id="a liar cannot lower the threshold"),
        pytest.param([4, 4, 4, 10], 2, True, id="a liar cannot raise the threshold"),
    ],
)
def test_an_accusation_needs_f_plus_one_by_the_number_of_voters(
    reported_voters: list[int], accusers: int, is_proven: bool
) -> None:
    taken = FakeSession(cycles=3).snapshot()
    model = taken.nodes[0]
    nodes = tuple(
        replace(
            model,
            node=node,
            replica=replace(model.replica, voters=tuple(range(count))),
            accusations=(Accusation(3, "two votes", True, 1),) if node < accusers else (),
        )
        for node, count in enumerate(reported_voters)
    )
    assert (3 in accused(replace(taken, nodes=nodes))) is is_proven
