"""Test files share code through `tests/support/` only, so any of them can be moved or deleted alone."""

from __future__ import annotations

import ast
import re

import pytest

from tests.support.paths import REPOSITORY


def imported_test_files(source: str) -> list[str]:
    """Return the names that `source` imports from the project's `test_*.py` files."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{'.' * node.level}{node.module or ''}.{alias.name}" for alias in node.names]
    return [name for name in names if name.startswith(("tests.", ".")) and ".test_" in name]


def test_nothing_imports_a_test_file() -> None:
    sources = {path: path.read_text(encoding="utf-8") for path in (REPOSITORY / "tests").rglob("*.py")}
    found = {
        str(path.relative_to(REPOSITORY)): imported_test_files(source)
        for path, source in sources.items()
        if re.search(r"[ .]test_\w+\b(?!\()", source)  # parsing every file would take seconds
    }
    assert {path: names for path, names in found.items() if names} == {}, "move shared code to tests/support/"


def test_no_script_inside_a_test_imports_a_test_file() -> None:
    line = re.compile(r"^(?:from|import) tests[\w.]*\.test_\w+", re.MULTILINE)
    files = (REPOSITORY / "tests").rglob("*.py")
    assert [path.name for path in files if line.search(path.read_text(encoding="utf-8"))] == []


@pytest.mark.parametrize(
    "source",
    [
        "import tests.unit.test_a",
        "from tests.unit.test_a import b",
        "from tests.unit import test_a",
        "from .test_a import b",
    ],
)
def test_every_form_of_import_is_found(source: str) -> None:
    assert len(imported_test_files(source)) == 1
