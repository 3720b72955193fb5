"""Finds the loops in the source of a function or script, and the calls at which their passes can be separated.

The code of a running frame cannot be exchanged, so a loop is timed through the functions that it calls: a *pause*,
which waits for the next pass, and a *beat*, which is any call that each pass makes exactly once.
"""

from __future__ import annotations

import _ast
import re
from collections import namedtuple
from functools import lru_cache

from .rewriting import statements_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import CodeType
    from typing import Any

Site = namedtuple("Site", "lines path is_awaited has_arguments", defaults=[False])
"""A call in the source. `path` is the dotted name of what is called, with "" for a part that is not a name."""
NEXT_ITEM = "<next>"
"""The name of whichever coroutine an `async for` waits in."""

_LOOPS = (_ast.While, _ast.For, _ast.AsyncFor)
_DEFINITIONS = (_ast.FunctionDef, _ast.AsyncFunctionDef, _ast.ClassDef, _ast.Lambda)
_CONDITIONAL = (_ast.ListComp, _ast.SetComp, _ast.DictComp, _ast.GeneratorExp, _ast.IfExp, _ast.BoolOp)
_WRAPPERS = (_ast.Try, _ast.With, _ast.AsyncWith)
_CLOSING_PAUSE = r"(?i)(^|[._])sleep\w*$|(?<!asyncio)(?<!futures)\.wait$|wait_?(until|(for_?)?next)\w*$"
_OPENING_PAUSE = _CLOSING_PAUSE + r"|(^|\.)_?(wait(?!_for$)|watch|recv|receive)\w*$"
_OUTPUT = r"^print$|\.(debug|info|warning)$"


def _nodes(node: Any, skipped: tuple[type, ...] = _DEFINITIONS) -> Iterator[Any]:
    """Yield the nodes of a tree or a list of trees, outermost first, without those inside the `skipped` kinds."""
    if isinstance(node, list):
        for each in node:
            yield from _nodes(each, skipped)
    elif isinstance(node, _ast.AST) and not isinstance(node, skipped):
        yield node
        yield from _nodes([getattr(node, field, None) for field in node._fields], skipped)


def _path(node: Any) -> tuple[str, ...]:
    return (*_path(node.value), node.attr) if isinstance(node, _ast.Attribute) else (getattr(node, "id", ""),)


def _sites(tree: Any, skipped: tuple[type, ...] = _DEFINITIONS) -> list[Site]:
    nodes = list(_nodes(tree, skipped))
    awaited = {id(each.value) for each in nodes if isinstance(each, _ast.Await)}
    calls: list[Any] = [each for each in nodes if isinstance(each, _ast.Call)]
    return [
        Site(
            range(each.lineno, each.end_lineno + 1),
            _path(each.func),
            id(each) in awaited,
            bool(each.args or {key.arg for key in each.keywords} - {"timeout", "block"}),
        )
        for each in calls
    ]


def _unconditional(body: list[Any]) -> Iterator[Any]:
    """Yield the simple statements and the conditions that every run of `body` evaluates once."""
    for each in body:
        if isinstance(each, _WRAPPERS):
            yield from _unconditional(each.body)
        elif isinstance(each, (_ast.If, _ast.For)):
            yield each.test if isinstance(each, _ast.If) else each.iter
        elif not hasattr(each, "body") and not hasattr(each, "cases"):
            yield each


def _closing(body: list[Any], is_last: bool) -> Iterator[Any]:
    """Yield the statements of a loop's `body` after which the pass at most prints something."""
    for each in reversed(body):
        if isinstance(each, (_ast.If, *_WRAPPERS)):
            for field in ("body", "orelse", "finalbody"):
                yield from _closing(getattr(each, field, []), is_last)
            for handler in getattr(each, "handlers", ()):
                yield from _closing(handler.body, is_last)
        elif is_last and not hasattr(each, "body"):
            yield each
        calls = _sites(each)[: 1 if isinstance(each, _ast.Expr) else None]
        is_last = isinstance(each, _ast.Continue) or (is_last and _named(_OUTPUT, calls) == calls)


def _named(pattern: str, sites: list[Site]) -> list[Site]:
    return [site for site in sites if re.search(pattern, ".".join(site.path))]


class LoopSource:
    def __init__(self, node: Any) -> None:
        self.lines = range(node.lineno, node.body[-1].end_lineno + 1)
        test = getattr(node, "test", None)
        pauses = _named(_CLOSING_PAUSE, _sites(list(_closing(node.body, True))))
        opening = next(filter(None, map(_sites, _unconditional(node.body))), [])
        queues = [site for site in opening if site.path[-1] == "get" and not site.has_arguments]
        if waits := _named(_OPENING_PAUSE, opening) + queues:
            # A pause inside `asyncio.wait_for` is not called by the loop itself.
            waits = [site for site in opening if site.is_awaited][:1] or waits
        if isinstance(node, _ast.AsyncFor):
            waits = [Site(range(node.lineno, node.lineno + 1), ("", NEXT_ITEM), True)]
        self.opening_pauses = _named(_OPENING_PAUSE, _sites(test)) or waits
        self.pauses: list[Site] = list(dict.fromkeys(self.opening_pauses + pauses))
        self.pause_lines = {line for site in self.pauses for line in site.lines}
        self.calls = [site for site in _sites(node.body) if site.lines[0] not in self.pause_lines]
        once = _sites([test, *_unconditional(node.body)], _DEFINITIONS + _CONDITIONAL)
        everywhere = _sites(node)
        self.beats = [
            site
            for site in once
            if site.lines[0] not in self.pause_lines
            and sum(each.path[-1] == site.path[-1] and bool({*each.lines} & {*site.lines}) for each in everywhere) == 1
        ]
        self.only_waits = not self.calls and len(node.body) == 1 and isinstance(node.body[0], _ast.Expr)


@lru_cache(maxsize=64)
def _loop_nodes(code: CodeType) -> list[Any]:
    return [each for each in _nodes(statements_of(code), (*_DEFINITIONS, _ast.expr)) if isinstance(each, _LOOPS)]


_source_of = lru_cache(maxsize=256)(LoopSource)


def loops_around(code: CodeType, line: int) -> list[LoopSource]:
    """Return the loops of `code` that contain `line`, outermost first."""
    return [_source_of(each) for each in _loop_nodes(code) if each.lineno <= line <= each.body[-1].end_lineno]
