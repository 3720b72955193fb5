"""The encoding of remembered values, whose bytes may come from a faulty node."""

from __future__ import annotations

import datetime
import enum
from collections import defaultdict, deque
from decimal import Decimal
from random import Random

import msgspec
import numpy as np
import pytest

from core.model.state.remembered_codec import BYTES_MAX, RememberedError, decode_values, encode_values, split_floats
from core.strategy.user.history import strict_window
from tests.support.tiers import sized

VALUES = {
    "plain": [None, True, -(2**63), 2**64 - 1, 0.1, float("nan"), float("-inf"), "€", b"\0", Decimal("0.10")],
    "collections": {("b", 1): {3}, "a": frozenset({"x"}), 2.5: deque([1.0, ()], maxlen=3)},
    "arrays": [np.arange(6.0).reshape(2, 3).T.copy(), np.array([True]), np.array(["BTC", "é"]), np.empty((0, 2), "u1")],
    "scalars": [np.float32(0.1), np.float64(2), np.int8(-1), np.True_, np.array(1.5)],
    "numpy_times": {np.datetime64(5, "ns"): np.timedelta64(3, "h"), "never": np.datetime64("NaT", "s")},
    "times": [
        datetime.datetime(2024, 1, 2, 3, 4, 5, 6, datetime.UTC),
        datetime.date(2024, 1, 2),
        datetime.time(9, 30),
        datetime.timedelta(days=-1, microseconds=1),
    ],
}


def test_values_return_with_their_types_and_order():
    assert repr(decode_values(encode_values(VALUES))) == repr(VALUES)


def test_the_times_of_pandas_return():
    pandas = pytest.importorskip("pandas")
    values = {"at": pandas.Timestamp("2024-01-02 03:04:05.000000006"), "wait": pandas.Timedelta("90min")}
    assert repr(decode_values(encode_values(values))) == repr(values)


def test_a_view_of_the_market_returns_as_an_array_that_can_be_changed():
    closes = np.arange(6.0).reshape(2, 3)
    closes.flags.writeable = False
    restored = decode_values(encode_values({"closes": strict_window(closes.T)}))["closes"]
    restored += 1
    assert (type(restored), restored.tolist()) == (np.ndarray, (closes.T + 1).tolist())


def test_equal_sets_have_equal_bytes():
    assert list({0, 8}) != list({8, 0})
    assert encode_values({"seen": {0, 8}}) == encode_values({"seen": {8, 0}})


def cycle():
    items = []
    items += [items] * 9
    return items


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ([object()], "holds a value of the type object; use numbers"),
        (defaultdict(int), "type defaultdict; .* plain dict"),
        (enum.IntEnum("Side", "BUY").BUY, "type Side"),
        (np.ma.array([1.0]), "type MaskedArray"),
        (np.array([None]), "holds NumPy values of the type object"),
        (2**64, "holds an integer of more than 64 bits"),
        ("\ud800", "not Unicode"),
        (cycle(), "contains itself"),
        (np.broadcast_to(0.0, 10**12), "is too large: a strategy can remember 32 KiB"),
        ([[0] * 10_000] * 1_000_000, "is too large"),
        ([0.5] * (BYTES_MAX // 9), "is too large"),
    ],
    ids=range(11),
)
def test_other_values_are_refused_by_name(value, problem):
    with pytest.raises(RememberedError, match=f"the remembered `mine` .*{problem}"):
        encode_values({"other": "x" * 20, "mine": value})


@pytest.mark.parametrize(
    "node",
    [
        [99],
        {"a": 1},
        msgspec.msgpack.Ext(1, b""),
        [6, "|O", bytes(8), 1],
        [6, "<f8", bytes(8), 10**12],
        [6, "<U1", b"\xff" * 4, 1],
        [7, "<M8[0s]", bytes(8)],
        [2, [0]],
        msgspec.Raw(b"\x92\x00" * 17 + b"\x00"),
        msgspec.Raw(b"\x91" * 30_000 + b"\x00"),
        bytes(BYTES_MAX),
    ],
    ids=range(11),
)
def test_bytes_that_no_strategy_wrote_are_refused(node):
    with pytest.raises(RememberedError, match="cannot be read"):
        decode_values(msgspec.msgpack.encode({"mine": node}))


def test_damaged_bytes_raise_no_other_error():
    chance = Random(0)
    data = encode_values(VALUES)
    refused = 0
    for _ in range(tries := sized(2_000, full=50_000)):
        damaged = bytearray(data)
        damaged[chance.randrange(len(data))] = chance.choice([chance.randrange(16), chance.randrange(256)])
        for read in (decode_values, split_floats):
            try:
                read(bytes(damaged))
            except RememberedError:
                refused += 1
    assert 0 < refused < 2 * tries


def test_floats_are_split_from_everything_else():
    def split(number, count):
        return split_floats(encode_values({"a": {"x": number, "n": count}, "b": np.float32([number, 4])}))

    assert split(0.5, 1)[1].tolist() == [0.5, 0.5, 4.0]
    assert split(0.5, 1)[0] == split(0.25, 1)[0] != split(0.5, True)[0]
