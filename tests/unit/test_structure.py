"""Limits on the size of source files, folders and constructors."""

from __future__ import annotations

import ast
import importlib
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.released import interface
from tests.support.paths import REPOSITORY

LINES_MAX = 600
FILES_MAX = 25
PARAMETERS_MAX = 8
CALLBACKS_MAX = 3

LARGE_CONSTRUCTORS: dict[str, str] = {}
"""Internal classes that may exceed the limits: the reason, by dotted path. An entry that is not needed fails."""
UNLIMITED_FOLDERS = ("core/bench", "kernels")
"""These hold one independent module per benchmark or kernel."""


@cache
def sources() -> dict[Path, str]:
    files = (file for package in ("core", "net", "tui", "kernels") for file in (REPOSITORY / package).rglob("*.py"))
    return {file.relative_to(REPOSITORY): file.read_text(encoding="utf-8") for file in files}


def large_constructors(trees: dict[str, ast.Module]) -> Iterator[tuple[str, str]]:
    """Yield module and name of each class whose own `__init__` has too many parameters or callbacks."""
    aliases = {module: callable_aliases(tree) for module, tree in trees.items()}
    for module, tree in trees.items():
        callables = {"Callable", *aliases[module]}
        for node in ast.walk(tree):
            if isinstance(node, ast.ImportFrom):
                callables |= {each.name for each in node.names} & aliases.get(node.module or "", set())
        for cls in (node for node in ast.walk(tree) if isinstance(node, ast.ClassDef)):
            for init in (node for node in cls.body if isinstance(node, ast.FunctionDef) and node.name == "__init__"):
                _, *parameters = (*init.args.posonlyargs, *init.args.args, *init.args.kwonlyargs)
                callbacks = sum(bool(names_in(each) & callables) for each in parameters)
                if len(parameters) > PARAMETERS_MAX or callbacks > CALLBACKS_MAX:
                    yield module, cls.name


def callable_aliases(tree: ast.Module) -> set[str]:
    """Return the names that a module defines like `Say = Callable[[str], None]`."""
    return {
        ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
        for node in tree.body
        if isinstance(node, ast.Assign | ast.AnnAssign)
        and isinstance(node.value, ast.Subscript)
        and ast.unparse(node.value.value) == "Callable"
    }


def names_in(node: ast.AST) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


@cache
def snapshots() -> list[interface.Snapshot]:
    return [interface.read(file) for file in (REPOSITORY / "tests" / "released").glob("*-interface.json.xz")]


def is_released(module: str, name: str) -> bool:
    """Return whether a release exported this very class, whose parameters therefore cannot be reduced."""
    cls = getattr(importlib.import_module(module), name, None)
    paths = (path for each in snapshots() for path, names in each["python"].items() if name in names)
    return any(getattr(importlib.import_module(path), name) is cls for path in paths)


def test_no_source_file_is_too_long() -> None:
    assert {str(path) for path, text in sources().items() if text.count("\n") > LINES_MAX} == set()


def test_no_folder_has_too_many_modules() -> None:
    counts = Counter(path.parent for path in sources() if not any(map(path.is_relative_to, UNLIMITED_FOLDERS)))
    assert {str(folder): count for folder, count in counts.items() if count > FILES_MAX} == {}


@pytest.mark.slow
def test_no_internal_constructor_is_too_large() -> None:
    trees = {
        ".".join(path.with_suffix("").parts).removesuffix(".__init__"): ast.parse(text)
        for path, text in sources().items()
        if "def __init__" in text or "= Callable[" in text
    }
    found = {f"{module}.{name}" for module, name in large_constructors(trees) if not is_released(module, name)}
    assert found == LARGE_CONSTRUCTORS.keys()


@pytest.mark.parametrize(
    ("parameters", "is_large"),
    [
        ("a, b, c, d, e, f, g, h", False),
        ("a, b, /, c, d, e, f, g, *, h, i", True),
        ("a: Callable, b: Callable, c: Callable, d: int", False),
        ("a: Callable[[], int], b: Callable | None, c: Own, d: Imported", True),
    ],
)
def test_parameters_and_callbacks_are_counted(parameters: str, is_large: bool) -> None:
    source = f"from other import Imported\nOwn = Callable[[], int]\nclass A:\n  def __init__(self, {parameters}): ..."
    trees = {"one": ast.parse(source), "other": ast.parse("Imported: TypeAlias = Callable[[], None]")}
    assert list(large_constructors(trees)) == [("one", "A")] * is_large
