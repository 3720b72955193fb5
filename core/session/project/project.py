"""Decides which files a session copies with its strategies, and makes the copy.

A run in place shows which files the strategies use, but not how they find them: a path that was built from `__file__`
looks like any absolute path. A second run, from a trial copy, shows the difference. Whatever that run does not use
inside the copy stays where it is.
"""

from __future__ import annotations

import contextlib
import errno
import filecmp
import os
import shutil
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec

from core.model.text.plain_text import without_controls
from core.session.project.imports import import_root, imported_modules, package_root
from core.session.project.manifest import MANIFEST, Manifest, copied_strategy, read_manifest
from core.session.project.named import Budget, limit_error, named_files
from core.session.project.recorder import Usage

_NAMES_SHOWN: Final = 5
_NOT_RUN: Final = Usage()

_tried: Final[dict[frozenset[Path], Usage]] = {}
"""What each set of strategy files used in its latest trial. One trial serves all sessions of a sweep."""


@dataclass(frozen=True, kw_only=True)
class Project:
    """The files that some strategies use, by their original absolute paths."""

    strategies: tuple[Path, ...]
    usage: Usage
    named: Mapping[Path, Path]
    """The files that the code names, keyed by their paths relative to their strategy."""
    files: frozenset[Path]
    """The files to copy, including the strategies."""
    excess: tuple[Path, ...]
    """The files beyond the limits. A trial copy links to them, since they may be opened by absolute paths."""
    folders: frozenset[Path]
    search_path: tuple[Path, ...]
    is_confirmed: bool = False

    @cached_property
    def root(self) -> Path:
        """The folder that the copy mirrors."""
        parents = [file.parent for file in (*self.files, *self.excess)]
        return Path(os.path.commonpath([*parents, *self.folders]))

    @property
    def _needs_manifest(self) -> bool:
        has_more = self.excess or self.folders or self.search_path
        return bool(has_more) or self.files != set(self.named.values())

    @property
    def unused(self) -> frozenset[Path]:
        """The copied data files that the code names, but that a trial did not use. A rare branch may need them."""
        if self.usage == _NOT_RUN:
            return frozenset()
        used = {*self.strategies, *map(Path, (*self.usage.modules, *self.usage.files))}
        return frozenset(file for file in self.files - used if file.suffix != ".py")

    def copy_to(self, folder: Path) -> dict[Path, Path]:
        """Copy the project into `folder`, and return each strategy's copy, keyed by its original. Raises OSError."""
        if self._needs_manifest:
            copy_files({file.relative_to(self.root): file for file in self.files}, folder)
            for file in self.excess:
                link = folder / file.relative_to(self.root)
                link.parent.mkdir(parents=True, exist_ok=True)
                link.symlink_to(file)
            (folder / MANIFEST).write_bytes(msgspec.json.format(msgspec.json.encode(self._manifest())))
        else:
            copy_files(self.named, folder)
        return {file: copied_strategy(file, folder) for file in self.strategies}

    def _manifest(self) -> Manifest:
        def relative(paths: Iterable[Path]) -> tuple[str, ...]:
            return tuple(str(path.relative_to(self.root)) for path in paths)

        return Manifest(
            origin=str(self.root),
            strategies=relative(self.strategies),
            files=relative(sorted(self.files)),
            folders=relative(sorted(self.folders)),
            search_path=relative(self.search_path),
        )

    def confirmed(self, usage: Usage, folder: Path) -> Project:
        """Return the project without what the run from its copy in `folder` did not use there.

        `usage` describes that run. Raises OSError if the remaining files exceed the limits.
        """
        if not self._needs_manifest:
            return self
        used = set(map(Path, (*usage.modules, *usage.files, *usage.folders, *usage.added_path)))
        inside = {self.root / path.relative_to(folder) for path in used if path.is_relative_to(folder)}

        def kept(paths: Iterable[str]) -> tuple[str, ...]:
            return tuple(path for path in paths if Path(path) in inside)

        outside = used.intersection((*self.files, *self.excess)) - inside
        narrowed = msgspec.structs.replace(
            self.usage,
            modules=kept(self.usage.modules),
            files=kept(self.usage.files),
            folders=kept(self.usage.folders),
            added_path=kept(self.usage.added_path),
            in_place=tuple(sorted({*self.usage.in_place, *map(str, outside)})),
        )
        return replace(find_project(self.strategies, narrowed).within_limits(), is_confirmed=True)

    def settled(self) -> Project:
        """Return what a session may copy. If no run from a copy has confirmed the files, only those near the code."""
        if self.is_confirmed or not self._needs_manifest:
            return self
        usage = nearby(self.strategies, self.usage)
        excess = set(map(str, find_project(self.strategies, usage).excess))
        files = tuple(file for file in usage.files if file not in excess)
        return find_project(self.strategies, msgspec.structs.replace(usage, files=files))

    def within_limits(self) -> Project:
        """Return this project. Raises OSError if it is too large for a session."""
        if self.excess:
            raise limit_error(self.strategies[0], self.excess[0])
        return self

    def summary(self) -> str:
        """Return a line that names every file that is copied with the strategy files; "" if they use nothing else."""
        parts = []
        unused = self.unused
        if others := self.files.difference(self.strategies, unused):
            parts.append(f"copied with the strategy: {self.listing(others)}")
        if unused:
            parts.append(f"copied because the code names them, but not used in the trial: {self.listing(unused)}")
        if self.usage.in_place:
            parts.append(f"used in place: {shortened(self.usage.in_place)}")
        return "; ".join(parts)

    def listing(self, files: Collection[Path]) -> str:
        """Name all `files`: later edits of them do not reach the nodes, so the list is never cut short."""
        return without_controls(", ".join(self.names(files)))

    def names(self, files: Collection[Path]) -> list[str]:
        """Return the sorted paths of `files`, relative to the project's top folder."""
        return [os.path.relpath(file, self.root) for file in sorted(files)]


def shortened(names: Sequence[str]) -> str:
    """Join the first few `names`, and count the others."""
    more = f" and {len(names) - _NAMES_SHOWN:,} more" if len(names) > _NAMES_SHOWN else ""
    return without_controls(", ".join(names[:_NAMES_SHOWN])) + more


def find_project(strategies: Iterable[Path], usage: Usage = _NOT_RUN) -> Project:
    """Return the files that the code of `strategies` names, and those that they used in a run.

    Raises OSError if a strategy is missing, the named files exceed the limits, or two modules have the same name.
    """
    strategies = tuple(dict.fromkeys(strategies))
    budget = Budget()
    pairs = _named(strategies, budget)
    files = {file for _, file in pairs}
    homes = {file.parent for file in strategies}
    packages = set(map(package_root, strategies)) - homes
    added = set(map(Path, usage.added_path)) - packages
    roots = set(map(import_root, strategies)).difference(homes, map(Path, usage.inherited_path))
    modules = imported_modules([*strategies, *map(Path, usage.modules)], [*homes, *roots, *added])
    used = set(filter(os.path.isfile, modules.union(map(Path, usage.files)))) - files
    # Small files come first, so that the error names a large one.
    excess = [file for file in sorted(used, key=lambda file: (file.stat().st_size, file)) if not budget.admit(file)]
    files |= used.difference(excess)

    # The copy may lack the unused `__init__.py` that leads from a strategy to the top of its package.
    members = (modules & used) | imported_modules(strategies, list(roots)).difference(strategies)
    search_path = sorted(packages.intersection(folder for module in members for folder in module.parents))
    folders = {*map(Path, usage.folders), *added, *search_path}
    implied = {folder for name, file in pairs for folder in file.parents[: len(name.parts)]}
    return Project(
        strategies=strategies,
        usage=usage,
        named=dict(pairs),
        files=frozenset(files),
        excess=tuple(excess),
        folders=frozenset(folders - implied),
        search_path=tuple(search_path),
    )


def _named(strategies: Iterable[Path], budget: Budget) -> list[tuple[Path, Path]]:
    """Return each file that the code names as a pair: its path relative to its strategy, and its absolute path."""
    pairs = []
    modules: dict[Path, Path] = {}
    for strategy in strategies:
        for file in named_files(strategy):
            name = file.relative_to(strategy.parent)
            if not budget.admit(file) and file != strategy:
                raise limit_error(strategy, file)
            # One process runs all strategies, and can hold only one module of each name.
            if file.suffix == ".py" and modules.setdefault(name, file) != file:
                problem = f"two strategies use different files named {name}; rename one of them"
                raise OSError(errno.EEXIST, problem, str(strategy))
            pairs.append((name, file))
    return pairs


def nearby(strategies: Collection[Path], usage: Usage) -> Usage:
    """Drop the files that are far from the code or in a hidden folder, and so are probably used in place."""
    tops = [*map(package_root, strategies), *map(Path, usage.added_path)]
    # A folder above a strategy from which its code built paths is the project's top, unless it is the home folder.
    above = {folder for file in strategies for folder in file.parents}.intersection(map(Path, usage.folders))
    tops += [folder for folder in above if not Path(os.path.expanduser("~")).is_relative_to(folder)]

    def is_near(folder: Path) -> bool:
        routes = (folder.relative_to(top).parts for top in tops if folder.is_relative_to(top))
        return any(not any(part.startswith(".") for part in route) for route in routes)

    return msgspec.structs.replace(
        usage,
        modules=tuple(file for file in usage.modules if is_near(Path(file).parent)),
        files=tuple(file for file in usage.files if is_near(Path(file).parent)),
        folders=tuple(folder for folder in usage.folders if is_near(Path(folder))),
    )


def remember(project: Project) -> None:
    """Keep the result of a trial for the sessions that this process creates."""
    _tried[frozenset(project.strategies)] = project.settled().usage


def tried_project(strategies: Collection[Path]) -> Project:
    """Return what a new session copies. Without a trial, that is only what the code names. Raises OSError."""
    return find_project(strategies, _tried.get(frozenset(strategies), _NOT_RUN)).within_limits()


def watched_files(strategies: Collection[Path]) -> list[Path]:
    """Return the files whose change makes `--watch` start a new session. Raises OSError."""
    modules = imported_modules(strategies, list(map(package_root, strategies)))
    return sorted(modules.union(file for _, file in _named(strategies, Budget())))


def copy_files(files: Mapping[Path, Path], folder: Path) -> None:
    """Copy each file to its relative path in `folder`. Raises OSError."""
    for relative, file in files.items():
        (folder / relative).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, folder / relative)
        status = file.stat()  # A strategy may choose the newest of several models.
        os.utime(folder / relative, ns=(status.st_atime_ns, status.st_mtime_ns))


def changed_files(strategies: Iterable[Path], folder: Path) -> list[Path]:
    """Return the strategy files, and the files that they use, that differ from their copies in `folder`.

    A file that is not on this machine counts as unchanged.
    """
    originals = {Path(file.name): file for file in strategies if os.path.isfile(file)}
    with contextlib.suppress(OSError):
        if manifest := read_manifest(folder):
            copied = [name for name in manifest.files if (folder / name).exists()]  # Only a node's host has a copy.
            originals = {Path(name): Path(manifest.origin, name) for name in copied}
        else:
            originals.update(_named(originals.values(), Budget()))
    changed = []
    for relative, file in originals.items():
        with contextlib.suppress(OSError):
            if not (folder / relative).exists() or not filecmp.cmp(file, folder / relative, shallow=False):
                changed.append(file)
    return changed
