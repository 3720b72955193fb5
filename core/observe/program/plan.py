"""The options of one run of `tradetui profile`, and the recipes for known programs: one TOML file each in `recipes/`.

A command line does not reveal which library a script uses, so the probe gets the names of all recipes. The recipe
whose cycle runs is the one that applies.
"""

from __future__ import annotations

import functools
import tomllib
from dataclasses import dataclass
from pathlib import Path

import msgspec

from core.model.text.masking import program_words
from core.observe.program.wire import Config


@dataclass(frozen=True, slots=True)
class Recipe:
    """Names the cycle and stage functions of a known program. Functions that its version lacks are ignored."""

    name: str
    cycles: tuple[str, ...] = ()
    """A call of any of these functions is one cycle."""
    spans: tuple[str, ...] = ()
    overrides: tuple[str, ...] = ()
    """Methods that are timed in every subclass that overrides them."""
    cycle_overrides: tuple[str, ...] = ()
    """Methods whose overrides are cycles, for a framework whose own loop is compiled."""


@functools.cache
def recipes() -> tuple[Recipe, ...]:
    return tuple(
        msgspec.convert(tomllib.loads(file.read_text(encoding="utf-8")) | {"name": file.stem}, Recipe)
        for file in sorted(Path(__file__).with_name("recipes").glob("*.toml"))
    )


@dataclass(frozen=True, slots=True)
class Plan:
    """The command to profile, and what to measure in it. Functions are named `MODULE:FUNCTION`."""

    command: tuple[str, ...]
    cycle: str = ""
    """The function whose call is one cycle; empty to rely on recipes, marks or an automatic choice."""
    spans: tuple[str, ...] = ()
    tries: tuple[tuple[str, str], ...] = ()
    tolerance: float = 0.0
    cycles: int = 0
    """Number of cycles after which the program is interrupted; 0 for no limit."""
    try_calls: int = 0
    """Number of initial calls that each `--try` compares in full, before it starts sampling calls."""
    more_cycles: tuple[str, ...] = ()
    """Further functions whose call is a cycle too."""
    pid: int = 0
    """The running process to attach to, whose command line is `command`; 0 to start `command`."""
    loop: str = ""
    """The loop whose pass is one cycle, as `MODULE:FUNCTION@LINE`."""

    @property
    def cycle_names(self) -> tuple[str, ...]:
        return (self.cycle, *self.more_cycles) if self.cycle else ()

    @property
    def flags(self) -> dict[str, str]:
        """Maps each function named on the command line to its option: `--cycle`, `--span` or `--try`."""
        named = {old: "--try" for old, _ in self.tries} | dict.fromkeys(self.spans, "--span")
        return named | dict.fromkeys(self.cycle_names, "--cycle")

    @property
    def label(self) -> str:
        """A short name for the program: its script or module, or else the command."""
        return Path(program_words(self.command)[-1]).name

    def probe_config(self) -> Config:
        """Return the probe's configuration. If `spans` names no stages, they come from recipes and stack sampling."""
        used = [recipe for recipe in recipes() if not self.cycle or set(self.cycle_names) & set(recipe.cycles)]
        used = [] if self.loop else used
        cycles = self.cycle_names or tuple(name for recipe in used for name in recipe.cycles)
        return Config(
            cycles=cycles,
            spans=self.spans or tuple(name for recipe in used for name in recipe.spans),
            overrides=() if self.spans else tuple(name for recipe in used for name in recipe.overrides),
            tries=self.tries,
            tolerance=self.tolerance,
            chooses=not self.cycle,
            find=not self.spans,
            try_calls=self.try_calls,
            has_limit=bool(self.cycles) and not self.pid,
            cycle_overrides=() if self.cycle else tuple(name for recipe in used for name in recipe.cycle_overrides),
        )
