"""Parses the settings for a user's own strategy: the location of its code, and its parameters."""

from __future__ import annotations

import hashlib
import importlib.util
import os
import re
from collections import Counter
from dataclasses import dataclass
from math import isfinite
from pathlib import Path

from core.model.parameter_names import is_parameter
from core.session.project.imports import modules_beside
from core.session.project.manifest import enclosing_copy

FORMS = "a file such as my_strategy.py (or my_strategy.py:CLASS), or MODULE:CLASS of an installed module"


@dataclass(frozen=True, slots=True)
class StrategySource:
    """The location of a user's strategy: a file, optionally with a class name, or a class of an installed module."""

    file: Path | None
    module: str
    """The installed module's name; empty for a file."""
    class_name: str
    """The strategy's class; may be empty for a file that defines only one strategy."""

    @property
    def text(self) -> str:
        """The source in the format of the setting `strategy`, independent of the working directory."""
        colon = f":{self.class_name}" if self.class_name else ""
        return f"{self.file or self.module}{colon}"

    @property
    def name(self) -> str:
        """The name shown on screens and in reports."""
        if self.file is None:
            return f"{self.module}:{self.class_name}"
        return f"{self.file.name}:{self.class_name}" if self.class_name else self.file.name

    @property
    def span_name(self) -> str:
        """The name of the spans that time this strategy."""
        return self.class_name if self.file is None or self.class_name else self.file.stem

    @property
    def label(self) -> str:
        """The prefix of this strategy's parameters when several strategies run."""
        return re.sub(r"\W", "_", self.span_name)

    def digest(self) -> bytes:
        """Return the SHA-256 of the code: the file and the user's modules that go with it, or every Python
        file of the module's package. Raises OSError if the code cannot be read.
        """
        if self.file is not None:
            if modules := _own_modules(self.file):
                return _digest_of([self.file, *modules], self.file.parent)
            return hashlib.sha256(self.file.read_bytes()).digest()
        spec = importlib.util.find_spec(self.module.partition(".")[0])
        if spec is None or spec.origin is None:
            raise FileNotFoundError(
                f"there is no module {self.module}; install it, or give the path of a strategy file"
            )
        origin = Path(spec.origin)
        files = sorted(origin.parent.rglob("*.py")) if spec.submodule_search_locations else [origin]
        return _digest_of(files, origin.parent)


def _own_modules(file: Path) -> list[Path]:
    if (copy := enclosing_copy(file)) is None:
        return modules_beside(file)
    top, manifest = copy
    return [top / name for name in manifest.files if name.endswith(".py") and name not in manifest.strategies]


def _digest_of(files: list[Path], folder: Path) -> bytes:
    whole = hashlib.sha256()
    for file in files:
        whole.update(os.path.relpath(file, folder).encode() + hashlib.sha256(file.read_bytes()).digest())
    return whole.digest()


def absolute_path(text: str) -> Path:
    """Resolve a path from the settings. Raises ValueError for an unknown `~user` or a loop of symbolic links."""
    try:
        return Path(text).expanduser().resolve()
    except (RuntimeError, OSError) as error:
        raise ValueError(f"the path cannot be resolved: {error}") from None


def strategy_sources(text: str) -> tuple[StrategySource, ...]:
    """Parse the setting `strategy`, a comma-separated list. Raises ValueError for a bad entry or a duplicate name."""
    found = tuple(strategy_source(part.strip()) for part in text.split(",")) if text else ()
    labels = Counter(source.label for source in found)
    copies = Counter(file.name for file in {source.file for source in found} if file is not None)
    for name, count in (*labels.items(), *copies.items()):
        if count > 1:
            raise ValueError(f"two strategies are called {name}: rename one")
    return found


def strategy_source(text: str) -> StrategySource:
    """Parse one entry of the setting `strategy`: `FILE.py[:CLASS]` or `MODULE:CLASS`. Raises ValueError otherwise."""
    place, colon, class_name = text.rpartition(":")
    if not colon or text.endswith(".py"):
        place, class_name = text, ""
    if place.endswith(".py") and (not class_name or class_name.isidentifier()):
        return StrategySource(absolute_path(place), "", class_name)
    if class_name.isidentifier() and all(part.isidentifier() for part in place.split(".")):
        return StrategySource(None, place, class_name)
    raise ValueError(f"must be {FORMS}")


def parse_parameters(text: str) -> dict[str, float]:
    """Parse `fast=20,slow=60` into values by name. Raises ValueError naming the bad part."""
    found = {}
    for part in filter(None, map(str.strip, text.split(","))):
        name, _, value = (each.strip() for each in part.partition("="))
        try:
            number = float(value)
        except ValueError:
            number = float("nan")
        if not is_parameter(name) or not isfinite(number):
            raise ValueError(f"{part!r} sets no parameter; expected NAME=NUMBER, such as fast=20")
        found[name] = number
    return found
