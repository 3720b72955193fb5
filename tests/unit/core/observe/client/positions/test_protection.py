"""What the screens, commands and alerts say about stops within the bar."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from core.commands.swarm.protection import stops_after_cancel, stops_after_halt
from core.model.proposals import Reason
from core.model.protection import Cover, StopCause, StopCheck
from core.model.records import OrderState, SwarmSnapshot, VenueState
from core.observe.client.flatten import what_remains
from core.observe.client.positions.protection import protections
from core.observe.client.positions.stop_notes import stop_notes
from core.observe.client.positions.table import open_positions
from core.observe.client.stop_notices import StopNotices, are_stops_settled, describe_protection, stops_at_start
from core.observe.recorder.notify.watch import RULES_LOOKS, AlertWatch
from core.session.left_stops import Holdings
from tests.support.tui.positions import RESTING, drawn, protected_snapshot
from tui.dialogs.quit import stop_warning
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.orders.trading import OrdersPanel

SNAPSHOT = protected_snapshot()
PLACING = StopCheck(Cover.WATCHED, StopCause.PLACING, is_due=True)
STOP_ORDER = replace(SNAPSHOT.orders[0], trigger_price=95.0, limit_price=0.0, average_price=0.0)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "resting watched at_close"),
        ({"trading": "halted"}, "resting off off"),
        ({"leader": None}, "resting off off"),
        ({"venue": VenueState.DOWN}, "unconfirmed off off"),
        ({"gateway_connected": False, "leader": None}, "unconfirmed off off"),
        ({"stop_checks": {}}, "unconfirmed unconfirmed at_close"),
    ],
)
def test_trouble_never_switches_a_resting_stop_off(changes, expected):
    positions = open_positions(replace(SNAPSHOT, **changes), SNAPSHOT.taken_ns)
    assert [each.as_dict()["protection"] for each in positions] == expected.split()


def test_an_old_report_confirms_nothing():
    assert protections(SNAPSHOT, SNAPSHOT.taken_ns + 10**10)["AAPL"].cover == "unconfirmed"


@pytest.mark.parametrize(
    ("check", "order"),
    [
        (replace(RESTING, cause=StopCause.TIGHTENED, trigger_price=94.0), "at 94; 95 is watched until the order moves"),
        (
            replace(RESTING, cause=StopCause.HALTED, trigger_price=94.0),
            "at 94; 95 is not enforced, because trading is halted",
        ),
        (
            replace(RESTING, cause=StopCause.PRICE_BAND, trigger_price=97.0),
            "at 97; 95 is watched, because the level is outside the venue's price band",
        ),
        (replace(PLACING, trigger_price=95.0, quantity=60.0), "for 60 at 95; the whole position is watched"),
    ],
)
def test_an_order_that_lags_is_named(check, order):
    text = " ".join(drawn(OpenPositionsPanel(), protected_snapshot(AAPL=check)).split())
    assert f"AAPL: the order is {order}." in text
    assert "the order is" not in drawn(OpenPositionsPanel(), SNAPSHOT)


def test_a_resting_stop_is_shown_and_valued_at_the_trigger_of_its_order():
    snapshot = protected_snapshot(AAPL=replace(RESTING, cause=StopCause.TIGHTENED, trigger_price=90.0))
    position = open_positions(snapshot, snapshot.taken_ns)[0]
    assert position.cells(100_000)["stop"] == "resting 90.00"
    assert position.at_risk == pytest.approx(100 * (position.row.mark_price - 90))


def test_the_risk_beyond_a_stop_that_is_off_is_unknown():
    snapshot = protected_snapshot(AAPL=StopCheck(Cover.OFF, StopCause.NO_QUOTE))
    position = open_positions(snapshot, snapshot.taken_ns)[0]
    position = replace(position, row=replace(position.row, mark_price=90.0))
    assert position.at_risk is None
    assert [each.text for each in stop_notes([position], 100_000)] == [
        "Stop off for AAPL: the venue has no fresh quote.",
        "Already beyond the stop, and not closed: AAPL.",
    ]


def test_the_ways_out_say_what_stays():
    resting = "AAPL: a stop order for 100 at 95 rests at the venue"
    assert stops_after_halt(SNAPSHOT)[0] == resting
    assert stops_after_halt(SNAPSHOT)[1].startswith("stops are off for AMD, KO;")
    watched = "AMD: no stop order rests: the venue does not support stop-market orders"
    assert Holdings(0, {}, SNAPSHOT.stop_checks, is_connected=True).lines(is_stopped=False) == [resting, watched]
    assert "may rest" in Holdings(0, {}, SNAPSHOT.stop_checks, is_connected=False).lines()[0]
    outside = replace(SNAPSHOT, settings={"venue_address": "ws://127.0.0.1:1"})
    assert "Stop resting at the venue: AAPL. Stop watched: AMD (the venue" in stop_warning(outside)


def test_stopping_one_host_tells_a_stop_that_is_off_from_a_watched_one():
    lines = describe_protection(protected_snapshot(AAPL=StopCheck(Cover.OFF, StopCause.NO_QUOTE)))
    assert "AAPL: the stop is off, so nothing protects the position: the venue has no fresh quote" in lines
    assert "AMD: no stop order rests: the venue does not support stop-market orders" in lines


def test_a_run_says_once_which_stops_need_a_running_swarm():
    notices = StopNotices()
    assert notices.lines(protected_snapshot(AAPL=PLACING)) == [
        "stops need a running swarm, because the venue does not support stop-market orders: AMD"
    ]
    assert notices.lines(SNAPSHOT) == ["stop orders rest at the venue: AAPL"]
    assert notices.lines(SNAPSHOT) == []


def fired(witnesses: int) -> SwarmSnapshot:
    nodes = [replace(node, fired_stops=(("AAPL", Reason.STOP_LOSS),)) for node in SNAPSHOT.nodes[:witnesses]]
    return replace(SNAPSHOT, nodes=(*nodes, *SNAPSHOT.nodes[witnesses:]))


def overdue(cause: StopCause) -> SwarmSnapshot:
    return protected_snapshot(AAPL=StopCheck(Cover.WATCHED, cause, is_overdue=True))


@pytest.mark.parametrize(
    ("snapshots", "expected"),
    [
        ([protected_snapshot(AAPL=PLACING), SNAPSHOT], []),
        ([overdue(StopCause.REFUSED), overdue(StopCause.PLACING)], ["stop not resting: AAPL"]),
        ([overdue(StopCause.OWNER_CANCELLED)], ["stop cancelled: AAPL"]),
        ([protected_snapshot(AAPL=replace(PLACING, cover=Cover.OFF))], []),
        ([fired(1)], []),
        ([fired(2), fired(4)], ["stop fired: AAPL"]),
    ],
)
def test_each_cause_notifies_once(snapshots, expected):
    watch = AlertWatch()
    watch.look(SNAPSHOT, [], SNAPSHOT.taken_ns)
    refused = [replace(STOP_ORDER, state=OrderState.REJECTED)]
    sent = []
    for snapshot in snapshots:
        for _ in range(RULES_LOOKS + 1):
            sent += watch.look(snapshot, refused, snapshot.taken_ns)
    assert [each.kind for each in sent] == expected


def test_a_start_names_the_stops_that_fired_or_are_off():
    assert stops_at_start(fired(2))[0] == "in or since the last run, the stop loss of AAPL has fired"
    off = protected_snapshot(AAPL=StopCheck(Cover.OFF, StopCause.NO_QUOTE))
    assert stops_at_start(off)[0] == "stops are off, because the venue has no fresh quote: AAPL"
    assert are_stops_settled(off)
    assert not are_stops_settled(protected_snapshot(AAPL=PLACING))


def test_flatten_says_what_protects_the_rest():
    _, lines = asyncio.run(what_remains(SimpleNamespace(snapshot=lambda: SNAPSHOT), [0, 1], 0))
    assert lines[2] == "AAPL: a stop order for 100 at 95 rests at the venue"
    assert lines[3].startswith("AMD: no stop order rests")


def test_a_cancel_is_reported_as_done_only_once_the_order_has_ended():
    done = protected_snapshot(AAPL=StopCheck(Cover.OFF, StopCause.HALTED))
    assert stops_after_cancel(done)[0].startswith("no stop order rests any more")
    pending = replace(done, orders=(replace(STOP_ORDER, state=OrderState.ACCEPTED),))
    for snapshot in (SNAPSHOT, pending, replace(done, venue=VenueState.DOWN)):
        assert "has not confirmed" in stops_after_cancel(snapshot)[-1]


def test_the_orders_table_shows_the_trigger():
    orders = (replace(STOP_ORDER, state=OrderState.ACCEPTED),)
    assert "95.00  stop resting" in drawn(OrdersPanel(), replace(SNAPSHOT, orders=orders))
