import functools
import importlib
import random
import threading
from collections import OrderedDict, deque

import numpy as np
import pytest

from core.timing.probe.forked.checkpoint import Checkpoint
from core.timing.probe.forked.values import describe

calls = 0


class Level:
    __slots__ = ("price", "size")


class Book:
    updates = 0

    def __init__(self):
        self.lock = threading.Lock()
        self.window, self.seen, self.recent = deque([1, 2], maxlen=2), {1}, OrderedDict(a=1, b=2)
        self.prices, self.level = np.zeros(3), Level()
        self.level.price = 1
        self.generators = random.Random(1), np.random.default_rng(1), np.random.RandomState(1)

    def update(self):
        global calls
        calls += 1
        Book.updates += 1
        self.window.append(3)
        self.seen.add(2)
        self.recent.move_to_end("a")
        self.prices += 1
        self.level.price, self.level.size = 2, 3
        self.added = True
        return calls, Book.updates, [each.random() for each in (*self.generators, random, np.random)]


def test_a_call_can_be_repeated_from_the_same_state():
    book = Book()
    before = describe(book, 1000)
    checkpoint = Checkpoint([book])
    first = book.update()
    assert checkpoint.restore()
    assert describe(book, 1000) == before
    assert book.update() == first
    checkpoint.restore_again()
    assert book.update() == first


def test_nothing_is_reported_as_changed_without_a_call():
    assert Checkpoint([Book()]).restore() == set()


@pytest.mark.parametrize("size", [None, 3])
def test_a_cache_loses_only_its_new_entries(size):
    computed = []
    square = functools.lru_cache(size)(computed.append)
    square(1)
    checkpoint = Checkpoint([square])
    square(2)
    checkpoint.restore()
    square(1)
    square(2)
    assert computed == [1, 2, 2]


def test_an_installed_compiler_keeps_what_it_has_compiled(tmp_path, monkeypatch):
    (tmp_path / "jit-1.0.dist-info").mkdir()
    source = "class Dispatcher:\n    def __call__(self):\n        self.is_compiled = True\n"
    (tmp_path / "installed_jit.py").write_text(source, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    dispatcher = importlib.import_module("installed_jit").Dispatcher()
    checkpoint = Checkpoint([dispatcher])
    dispatcher()
    checkpoint.restore()
    assert dispatcher.is_compiled


@pytest.mark.peers
def test_a_data_frame_is_restored_in_place():
    pd = pytest.importorskip("pandas")
    frame = pd.DataFrame({"close": [1.0, 2.0]})
    series = pd.Series([1.0], name="rsi")
    checkpoint = Checkpoint([frame, series])
    for _ in range(2):
        frame["mean"] = frame.close.mean()
        frame.loc[0, "close"] = series[0] = 5
        checkpoint.restore()
        assert (frame.to_dict("list"), series.tolist(), series.name) == ({"close": [1.0, 2.0]}, [1.0], "rsi")
