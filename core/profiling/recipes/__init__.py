"""The cycles and stages of known programs: one TOML file for each, in this folder.

A command line does not reveal which library a script uses, so the probe gets the names of all recipes. The recipe
whose cycle runs is the one that applies. A name that another version of the program lacks is ignored.
"""

from __future__ import annotations

import functools
import tomllib
from dataclasses import dataclass
from pathlib import Path

import msgspec


@dataclass(frozen=True, slots=True)
class Recipe:
    name: str
    cycles: tuple[str, ...]
    """A call of any of these functions is one cycle."""
    spans: tuple[str, ...] = ()
    overrides: tuple[str, ...] = ()
    """Methods that are timed in every subclass that overrides them."""


@functools.cache
def recipes() -> tuple[Recipe, ...]:
    """Load all recipes from this folder, in order of name."""
    return tuple(
        msgspec.convert(tomllib.loads(file.read_text(encoding="utf-8")) | {"name": file.stem}, Recipe)
        for file in sorted(Path(__file__).parent.glob("*.toml"))
    )


def recipe_of(cycle: str) -> Recipe | None:
    """Return the recipe that has the function `cycle` as a cycle."""
    return next((recipe for recipe in recipes() if cycle in recipe.cycles), None)
