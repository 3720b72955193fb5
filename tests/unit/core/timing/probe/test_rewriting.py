"""Functions that are compiled again with a block around their body."""

from __future__ import annotations

import ast
import asyncio
import gc
import runpy
import sys
import threading
from contextlib import nullcontext
from types import FunctionType

import pytest

from core.timing.probe.agent.hooks import with_object
from core.timing.probe.agent.rewriting import BLOCK, has_moved, with_block

SOURCE = '''\
from __future__ import annotations
import math as maths
from os import (path,  # a comment
    sep)

def plain(a,
    b=2,
):
    text = """
not indented
"""
# a comment
    return maths.floor(a + b), path.basename("a/b"), text

def annotated(a):
    def inner(b: Unknown): return [b for _ in range(a)]
    return inner(1)

def factory(step):
    total = 0
    def closure(a):
        nonlocal total
        total = a + step
        return total
    return closure
closure = factory(2)

class Base:
    def method(self): return 1

if True:
\tclass Bot(Base):
\t\t__secret = 2
\t\t@staticmethod
\t\tdef static(a): return a
\t\tdef method(self): return super().method() + self.__secret

async def waiting(a):
    import json
    return json.dumps(a)
'''


class Counter:
    calls = 0
    skips_lines = False
    tracer = None

    def enter(self):
        self.calls += 1
        return nullcontext()

    def passed(self, line):
        self.lines = [*getattr(self, "lines", ()), line]


@pytest.mark.parametrize("name", ["plain", "annotated", "closure", "Bot.static", "Bot.method", "waiting"])
@pytest.mark.parametrize("has_checkpoints", [False, True])
def test_the_function_gives_the_same_result_and_enters_the_block(tmp_path, name, has_checkpoints):
    (tmp_path / "bot.py").write_text(SOURCE, encoding="utf-8")
    names, counter = runpy.run_path(str(tmp_path / "bot.py")), Counter()
    old = eval(name, names)
    code = with_object(with_block(old.__code__, has_checkpoints), BLOCK, counter, old.__code__)
    new = FunctionType(code, names, None, old.__defaults__, old.__closure__)
    argument = names["Bot"]() if name == "Bot.method" else 3
    results = [asyncio.run(each(argument)) if name == "waiting" else each(argument) for each in (old, new)]
    assert (results[1], counter.calls) == (results[0], 1)
    assert (code.co_filename, code.co_varnames) == (old.__code__.co_filename, old.__code__.co_varnames)


@pytest.mark.parametrize("text", ["def step(a): return a - 1\n", "def other(a): return a + 1\n", "def step(", "", None])
def test_code_that_its_file_does_not_give_is_not_rewritten(tmp_path, text):
    names, file = {}, tmp_path / "bot.py"
    exec(compile("def step(a): return a + 1", str(file), "exec"), names)
    if text is not None:
        file.write_text(text, encoding="utf-8")
    assert with_block(names["step"].__code__) is None


def test_each_statement_outside_loops_passes_a_checkpoint_on_its_line(tmp_path):
    lines = ["b = 0", "for k in range(a):", " b += k * 2", "if b:", " b = abs(b)", "return b + 1"]
    (tmp_path / "bot.py").write_text("\n ".join(["def step(a):", *lines]), encoding="utf-8")
    code, counter = runpy.run_path(str(tmp_path / "bot.py"))["step"].__code__, Counter()
    assert FunctionType(with_object(with_block(code, True), BLOCK, counter, code), {})(3) == 7
    assert counter.lines == [3, 5, 6, 7]


def test_a_syntax_tree_that_another_thread_is_building_is_not_disturbed():
    results = []
    thread = threading.Thread(target=lambda: results.append(with_block(Counter.enter.__code__)))

    def pause(phase, _):
        if thread.ident is None and sys._getframe(1).f_code is ast.parse.__code__:
            thread.start()
            thread.join(0.05)

    thresholds = gc.get_threshold()
    gc.set_threshold(500)
    gc.callbacks.append(pause)
    try:
        assert len(ast.parse("x = [[1]]\n" * 1_000).body) == 1_000
    finally:
        gc.callbacks.remove(pause)
        gc.set_threshold(*thresholds)
    thread.join()
    assert results[0] is not None


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("def", "# A comment.\ndef", True),
        ("    while", "\n    while", True),
        ("):", "", True),
        ("pass", "pass  # A comment.", False),
    ],
)
def test_an_edit_counts_if_it_moves_the_running_code(tmp_path, old, new, expected):
    source = "def main():\n    while main:\n        pass\nstart = main\n"
    file = tmp_path / "bot.py"
    module = compile(source, str(file), "exec", dont_inherit=True)
    assert not has_moved(module)
    file.write_text(source.replace(old, new), encoding="utf-8")
    assert [has_moved(module), has_moved(module.co_consts[0])] == [expected, expected]
