import marshal
import math
import threading
from array import array
from collections import OrderedDict, defaultdict, deque, namedtuple
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum

import numpy as np
import pytest

from core.timing.probe.forked.values import describe, findings

Quote = namedtuple("Quote", "bid ask")
Side = Enum("Side", "BUY SELL")


@dataclass(slots=True)
class Order:
    size: float
    note: str = field(default="", compare=False)


class Position:
    def __init__(self, size):
        self.size, self.lock, self.itself = size, threading.Lock(), self


def found(old, new, tolerance=0.0, nodes_max=100_000):
    old, new = (marshal.loads(marshal.dumps(describe(each, nodes_max, is_result=True))) for each in (old, new))
    return [each.text for each in findings(old, new, "result", tolerance)]


def nested(depth, leaf):
    for _ in range(depth):
        leaf = [leaf]
    return leaf


EQUAL = [
    (math.nan, float("nan")),
    (1.5, np.float64(1.5)),
    (2, 2.0),
    (True, np.True_),
    ({"a": 1, 2: [math.nan]}, defaultdict(int, {np.int64(2): [math.nan], "a": 1})),
    ({1, "a", (2, 3)}, frozenset({(2.0, 3), "a", 1})),
    (Decimal("1.0"), Decimal("1.00")),
    (Order(1, "a"), Order(1.0, "b")),
    (Position(1), Position(1)),
    (np.array([1, np.nan]), np.array([1, -np.nan])),
    (np.arange(6.0).reshape(2, 3), np.asfortranarray(np.arange(6.0).reshape(2, 3))),
    (np.array(["NaT"], "datetime64[s]"), np.array(["NaT"], "datetime64[s]")),
    (np.ma.array([1, 2], mask=[0, 1]), np.ma.array([1, 3], mask=[0, 1])),
    (nested(3000, 1), nested(3000, 1)),
]

DIFFERENT = [
    (1, None, "result: old 1, new None"),
    (math.nan, 0.0, "result: old nan, new 0.0"),
    ([1], (1,), "result: old list of 1, new tuple of 1"),
    ([1.0], np.ones(1), "result: old list of 1, new ndarray"),
    (deque([1, 2]), deque([1]), "len(result): old 2, new 1"),
    ({"a": [Order(1)]}, {"a": [Order(2)]}, "result['a'][0].size: old 1, new 2"),
    ({"a": 1}, {"a": 1, "b": 2}, "result['b']: old missing, new 2"),
    (OrderedDict(a=1, b=2), OrderedDict(b=2, a=1), "result.keys()[0]: old 'a', new 'b'"),
    ({1, 2}, {1}, "result{2}: old present, new missing"),
    (Quote(1, 2), Quote(1, 3), "result.ask: old 2, new 3"),
    (Position(1), Position(2), "result.size: old 1, new 2"),
    (Side.BUY, Side.SELL, "result: old Side.BUY, new Side.SELL"),
    (Decimal("1.1"), Decimal("1.2"), "result: old Decimal('1.1'), new Decimal('1.2')"),
    (array("d", [1]), array("d", [2]), "result.tolist()[0]: old 1.0, new 2.0"),
    (range(2), range(3), "result.__reduce__()[0][1]: old 2, new 3"),
    ("x" * 99 + "a", "x" * 99 + "b", f"result: old …'{'x' * 20}a', new …'{'x' * 20}b'"),
    (
        datetime(2026, 1, 1, tzinfo=UTC),
        datetime(2026, 1, 1),
        "result: old 2026-01-01 00:00:00+00:00, new 2026-01-01 00:00:00",
    ),
    (np.eye(2), np.ones((2, 2)), "result[0, 1]: old 0.0, new 1.0 (2 of 4 values differ)"),
    (np.ones(2), np.ones(2, "f4"), "result.dtype: old float64, new float32"),
    (np.ones(2, "i8"), np.ones(2), "result.dtype: old int64, new float64"),
    (np.array(["a"]), np.array(["a"], object), "result.dtype.kind: old 'U', new 'O'"),
    (np.ones(2), np.ones((2, 1)), "result.shape: old (2,), new (2, 1)"),
    (np.array(["a", "b"]), np.array(["a", "c"]), "result[1]: old 'b', new 'c'"),
    (
        np.zeros(1, [("bid", "f8")]),
        np.ones(1, [("bid", "f8")]),
        "result['bid'][0]: old 0.0, new 1.0 (1 of 1 values differ)",
    ),
]


@pytest.mark.parametrize(("old", "new"), EQUAL, ids=range(len(EQUAL)))
def test_equal_values(old, new):
    assert found(old, new) == []


@pytest.mark.parametrize(("old", "new", "text"), DIFFERENT, ids=range(len(DIFFERENT)))
def test_the_first_difference_has_a_path(old, new, text):
    assert found(old, new)[0] == text


@pytest.mark.parametrize("wrap", [float, lambda x: np.array([x]), lambda x: [Order(x)], Decimal])
def test_the_tolerance_is_relative_and_absolute(wrap):
    assert found(wrap(1e6), wrap(1e6 + 1e-4))
    assert not found(wrap(1e6), wrap(1e6 + 1e-4), 1e-9)
    assert not found(wrap(0.0), wrap(1e-10), 1e-9)
    assert found(wrap(1.0), wrap(1.001), 1e-9)
    assert found(wrap(1.0), wrap(math.inf), 1e-9)
    assert found(wrap(1.0), wrap(math.nan), 1e-9)


def test_integers_are_compared_exactly():
    assert found(10**12, 10**12 + 1, 1e-9)
    assert found(np.array([10**12]), np.array([10**12 + 1]), 1e-9)


def test_what_cannot_be_compared_is_not_equal():
    assert found([iter([1])], [iter([1])]) == ["result[0] is a list_iterator"]
    assert found(nested(5, 1), nested(5, 2), nodes_max=3) == ["result[0][0]"]


@pytest.mark.peers
def test_pandas():
    pd = pytest.importorskip("pandas")
    frame = pd.DataFrame(
        {
            "date": pd.date_range("2026-01-01", periods=3, tz="UTC"),
            "rsi": [np.nan, 1.0, 2.0],
            "tag": ["a", None, "c"],
            "size": pd.array([1, None, 3], "Int64"),
            "side": pd.Categorical(["buy", "sell", "buy"]),
        }
    )
    assert found(frame, frame.copy()) == []
    assert (
        found(
            frame.groupby(["side", "tag"], observed=True).rsi.sum(),
            frame.groupby(["side", "tag"], observed=True).rsi.sum(),
        )
        == []
    )
    assert found(frame, frame.assign(rsi=frame.rsi + 1e-12), 1e-9) == []
    assert found(frame, frame.assign(rsi=[np.nan, 1.0, 3.0])) == [
        "result['rsi'].values[2]: old 2.0, new 3.0 (1 of 3 values differ)"
    ]
    assert found(frame, frame.assign(tag=["a", None, "d"])) == ["result['tag'].values[2]: old 'c', new 'd'"]
    assert found(frame, frame.astype({"side": object})) == ["result['side'].dtype: old 'category', new 'numpy'"]
    assert found(frame, frame.drop(columns="rsi"))[0] == "result['rsi'].values: old ndarray, new missing"
    assert found(frame.rsi, frame.rsi.set_axis([0, 1, 5])) == ["result.index[2]: old 2, new 5 (1 of 3 values differ)"]
    assert found(frame.date, frame.date.dt.tz_convert("Asia/Tokyo")) == [
        "result.values.tz: old 'UTC', new 'Asia/Tokyo'"
    ]
    assert found(frame, frame[frame.columns[::-1]])[0] == "result.columns[0]: old 'date', new 'side'"


def test_a_difference_is_shown_by_its_shortest_path():
    def strategy(size):
        broker = {"size": size}
        return {"indicators": [[{"broker": broker}]], "broker": broker}

    assert found(strategy(1), strategy(2)) == ["result['broker']['size']: old 1, new 2"]
