"""Exits overtake entries in the gateway's queue, and the queue widens before orders would expire."""

from core.exchanges.connectors.connector import EncodedOrder
from core.model.orders import OrderRequest, TimeInForce
from core.orders.gateway.sending.outbox import Outbox


class Queue:
    """An outbox for orders such as `b2`, whose letter names the instrument."""

    def __init__(self, names):
        self.sent = []
        self.outbox = Outbox(lambda order: self.sent.append(order.request.client_order_id), queued_max=100)
        self.put(names)

    def put(self, names):
        requests = [OrderRequest(name, ord(name[0]), 1, 1, 1, TimeInForce.IOC, 0, 0, 0, 0) for name in names.split()]
        self.outbox.put([EncodedOrder(request, 0, b"") for request in requests], limit=1)

    def drained(self):
        for name in self.sent:
            self.outbox.answered(name)
        return " ".join(self.sent)


def test_an_exit_overtakes_entries_but_not_earlier_exits_or_its_own_instrument():
    queue = Queue("a1 b1 c1 d1")
    queue.outbox.expedite({"d1"})
    queue.put("c2 e1")
    queue.outbox.expedite({"c2"})
    assert queue.drained() == "a1 d1 c1 c2 b1 e1"


def test_an_exit_does_not_trade_at_the_prices_of_an_earlier_step():
    queue = Queue("a1 b1")
    queue.outbox.then(lambda: queue.sent.append("step"), lambda: None)
    queue.put("c1 d1")
    queue.outbox.expedite({"d1"})
    assert queue.drained() == "a1 b1 step d1 c1"


def test_withdrawing_orders_leaves_the_others_queued():
    queue = Queue("a1 b1 c1 d1")
    withdrawn = queue.outbox.withdraw(lambda request: request.client_order_id != "c1")
    assert [order.request.client_order_id for order in withdrawn] == ["b1", "d1"]
    assert queue.drained() == "a1 c1"


def test_the_queue_widens_only_as_far_as_needed_and_allowed():
    outbox = Queue("a b c d e f g").outbox
    assert outbox.widen(lambda order: 700, 100.0, 8) is None
    assert outbox.widen(lambda order: 400, 100.0, 8) == 2
    assert outbox.widen(lambda order: 100, 100.0, 3) == 3
    outbox.answered("a")
    assert outbox.in_flight == 3


def test_widening_keeps_a_barrier_and_applies_on_both_sides():
    queue = Queue("a b c")
    queue.outbox.then(lambda: queue.sent.append("step"), lambda: None)
    queue.put("d e")
    assert queue.outbox.widen(lambda order: 100, 100.0, 2) == 2
    queue.outbox.answered("a")
    assert queue.sent == ["a", "b", "c", "step"]
    queue.outbox.answered("b")
    queue.outbox.answered("c")
    assert queue.sent == ["a", "b", "c", "step", "d", "e"]
