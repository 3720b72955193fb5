"""An order that was lost by being late counts as expired; one that was not meant to be sent does not count."""

from dataclasses import replace

import pytest

from core.model.orders import OrderRequest, TimeInForce, initialise
from core.model.records import OrderState
from core.model.state.order_messages import OrderEnd
from core.orders.gateway.sending.end_times import EndTimes

ORDER = initialise(OrderRequest("a", 0, 1, 10, 100, TimeInForce.IOC, 0, 0, 0, 0))


@pytest.mark.parametrize(
    ("state", "lots", "reason", "kind"),
    [
        (OrderState.EXPIRED, 4, "not filled at once", OrderEnd.FILLED),
        (OrderState.EXPIRED, 0, "not filled at once", OrderEnd.UNFILLED),
        (OrderState.EXPIRED, 0, "never reached the venue: the link was lost", OrderEnd.EXPIRED),
        (OrderState.EXPIRED, 0, "never reached the venue: kill switch: by hand", OrderEnd.DENIED),
        (OrderState.DENIED, 0, "decided on old prices", OrderEnd.EXPIRED),
        (OrderState.DENIED, 0, "trading is halted", OrderEnd.DENIED),
    ],
)
def test_the_kind_of_an_end(state, lots, reason, kind):
    order = replace(ORDER, state=state, cumulative_quantity=lots, reason=reason)
    assert EndTimes().report([order], None).kinds == [kind]
