"""Applies each recipe of docs/internals/extending.md to a copy of the tree, and runs its check there."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tiers import is_full

PAGE = (REPOSITORY / "docs" / "internals" / "extending.md").read_text(encoding="utf-8")
RECIPES = {section.partition("\n")[0].split()[-1]: section for section in PAGE.split("\n## ")[1:]}
"""The text of each section, by the last word of its heading."""
LINES_MAX, CHARACTERS_MAX = 75, 3_500
"""One page of paper."""


def blocks(recipe: str, language: str) -> list[str]:
    """Return the content of the recipe's code blocks in `language`."""
    return re.findall(rf"```{language}\n(.*?)```\n", RECIPES[recipe], re.DOTALL)


@pytest.mark.parametrize("recipe", RECIPES)
def test_a_recipe_fits_on_one_page(recipe: str) -> None:
    text = RECIPES[recipe]
    assert len(text.splitlines()) <= LINES_MAX
    assert len(text) <= CHARACTERS_MAX


@pytest.mark.slow
@pytest.mark.parametrize("recipe", RECIPES)
@pytest.mark.ci_cases("toggle")
def test_what_the_recipe_says_can_be_done(recipe: str, tmp_path: Path) -> None:
    for name in ("core", "docs", "kernels", "net", "tests", "tui"):
        # The product's bytecode is copied, because compiling it again takes seconds.
        ignored = shutil.ignore_patterns("__pycache__") if name == "tests" else None
        shutil.copytree(REPOSITORY / name, tmp_path / name, ignore=ignored)
    shutil.copy(REPOSITORY / "pyproject.toml", tmp_path)
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    (check,) = blocks(recipe, "python")
    command = [sys.executable, "-c", check]
    if is_full():
        before = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True)
        assert before.returncode, "the check passes without the change: it checks nothing"
    for commands in blocks(recipe, "sh"):
        subprocess.run(["sh", "-e", "-c", commands], cwd=tmp_path, check=True)
    (change,) = blocks(recipe, "diff")
    patched = subprocess.run(
        ["git", "apply", "-"],
        cwd=tmp_path,
        input=change,
        capture_output=True,
        text=True,
        encoding="utf-8",
    )
    assert not patched.returncode, patched.stderr
    after = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, encoding="utf-8")
    assert not after.returncode, after.stdout + after.stderr


def test_there_are_recipes() -> None:
    assert set(RECIPES) >= {"agent", "codec", "toggle", "venue"}
