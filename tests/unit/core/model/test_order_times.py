"""The time to the fill survives the wire and the recording."""

from dataclasses import replace

import duckdb

from core.model.conditions import Condition
from core.model.loop import SWARM_SPANS
from core.model.messages import cycle_from_dict, cycle_to_dict, pack, unpack
from core.model.order_times import OrderTimes
from core.observe.recorder.cycle_table import columns_of, cycles_of
from tests.support.tui.fixtures import FakeSession

UNTIMED = replace(FakeSession(cycles=1).cycles[0], order_times=None)
TIMED = replace(
    UNTIMED,
    order_times=OrderTimes((1.5, 2.5), (3.0,), (8_000.0,), (9_000.0,)),
    late_ms=4.0,
    condition=Condition.REGION,
    exclusive_ms=UNTIMED.exclusive_ms + 1.0,
)


def added(record):
    return record.order_times, record.late_ms, record.condition


def test_no_orders_and_not_measured_stay_distinct():
    records = [TIMED, replace(UNTIMED, order_times=OrderTimes()), UNTIMED]
    received = [cycle_from_dict(unpack(pack(cycle_to_dict(each)))) for each in records]
    with duckdb.connect() as database:
        database.register("cycles", columns_of(received, SWARM_SPANS))
        columns = database.execute("FROM cycles").fetchnumpy()
    assert [added(each) for each in cycles_of(columns, SWARM_SPANS)] == [added(each) for each in records]
