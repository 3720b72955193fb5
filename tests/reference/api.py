"""Generates the reference of the `tradetui` package from its source."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator
from itertools import pairwise

from core.public import tradetui
from core.timing.probe import probe

INTRODUCTION = """# The `tradetui` package

This page lists what a strategy can import from `tradetui`; [the guide](../guides/strategy.md) shows examples. In array
shapes, `n` is the number of instruments, `t` the number of market steps and `k` the number of order book levels.

`make docs` generates this page from `core/public/tradetui.py`, `core/strategy/api.py` and
`core/timing/probe/probe.py`."""

PROBE_INTRODUCTION = """## `tradetui.probe`

These functions [mark the loop of any program](probe.md#marks) for `tradetui profile`, and do
nothing without it. A `Mark` is a context manager and a decorator.
This module's `Switch` is true while its key is on."""


def api_page() -> str:
    blocks = [INTRODUCTION, " · ".join(f"`{name}`" for name in tradetui.__all__)]
    for name in tradetui.__all__:
        node = _definition(tradetui, name)
        blocks += [f"## `{name}`", *(_function(node, name) if isinstance(node, ast.FunctionDef) else _class(node))]
    blocks.append(PROBE_INTRODUCTION)
    for name in probe.__all__:
        function = _definition(probe, name)
        assert isinstance(function, ast.FunctionDef)
        blocks += [f"### `tradetui.probe.{name}`", *_function(function, name)]
    return "\n\n".join(block for block in blocks if block) + "\n"


def _definition(module: object, name: str) -> ast.ClassDef | ast.FunctionDef:
    (node,) = ast.parse(inspect.getsource(getattr(module, name))).body
    assert isinstance(node, ast.ClassDef | ast.FunctionDef)
    return node


def _class(node: ast.ClassDef) -> Iterator[str]:
    yield ast.get_docstring(node) or ""
    functions = [each for each in node.body if isinstance(each, ast.FunctionDef)]
    methods = [each for each in functions if not each.name.startswith("_")]
    properties = [each for each in methods if any("property" in ast.unparse(name) for name in each.decorator_list)]
    constructors = [each for each in functions if each.name == "__init__"]
    attributes = [row for body in (node.body, *(each.body for each in constructors)) for row in _attributes(body)]
    attributes += [_row(each.name, each.returns, None, ast.get_docstring(each)) for each in properties]
    for constructor in constructors:
        yield from _function(constructor, node.name)
    if attributes:
        yield "\n".join(["| attribute | type | description |", "|---|---|---|", *attributes])
    for method in methods:
        if method not in properties:
            yield f"### `{node.name}.{method.name}`"
            yield from _function(method, method.name)


def _attributes(body: list[ast.stmt]) -> Iterator[str]:
    """Yield a table row for each public annotated attribute, described by the string that follows it."""
    for statement, following in pairwise([*body, None]):
        if isinstance(statement, ast.AnnAssign):
            name = ast.unparse(statement.target).removeprefix("self.")
            default = statement.value if isinstance(statement.target, ast.Name) else None
            text = following.value if isinstance(following, ast.Expr) else None
            if not name.startswith("_"):
                yield _row(name, statement.annotation, default, text.value if isinstance(text, ast.Constant) else None)


def _row(name: str, annotation: ast.expr | None, default: ast.expr | None, text: object) -> str:
    words = str(text or "").split() + ([] if default is None else [f"Default: `{ast.unparse(default)}`."])
    cells = f"`{name}`", "" if annotation is None else f"`{ast.unparse(annotation)}`", " ".join(words)
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _function(node: ast.FunctionDef, name: str) -> Iterator[str]:
    parameters = ast.unparse(node.args).removeprefix("self").removeprefix(", ")
    result = "" if node.returns is None or node.name == "__init__" else f" -> {ast.unparse(node.returns)}"
    yield f"`{name}({parameters}){result}`"
    yield ast.get_docstring(node) or ""
