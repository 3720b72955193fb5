"""Finds the user's modules that a file imports. The code is parsed, so an import in a rare branch is found too."""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from core.own_packages import NAMES
from core.session.project.manifest import MANIFEST
from core.session.project.ownership import has_import_hook, is_own_folder, is_session
from net.bounded import MIB, LimitError, read_bytes

CODE_BYTES_MAX: Final = 4 * MIB

_RESERVED: Final = frozenset((*sys.stdlib_module_names, *NAMES, "tradetui"))
_COMPUTING_MODULES: Final = frozenset((
    "__future__", "collections", "dataclasses", "datetime", "enum", "functools", "itertools", "math", "numba", "numpy",
    "random", "statistics", "time", "tradetui", "typing",
))  # fmt: skip
_FILE_WORDS: Final = ("open", "load", "file", "txt", "memmap", "fromregex", "import", "exec", "eval", "DataSource")


def parse(file: Path) -> ast.Module:
    """Return the syntax tree of `file`. The tree is empty if the file is invalid, which importing it reports."""
    try:
        return ast.parse(read_bytes(file, CODE_BYTES_MAX))
    except (OSError, LimitError, SyntaxError, ValueError, RecursionError, MemoryError):
        return ast.Module([], [])


def is_self_contained(strategies: Iterable[Path]) -> bool:
    """Return whether the strategy files plainly use no other file of the user's."""
    for tree in map(parse, strategies):
        if any(level or name.partition(".")[0] not in _COMPUTING_MODULES for level, name in _imports(tree)):
            return False
        for node in ast.walk(tree):
            match node:
                case ast.Name(id=name) | ast.Attribute(attr=name) | ast.alias(name=name):
                    if name != "opens" and any(word in name for word in _FILE_WORDS):
                        return False
    return True


def modules_beside(file: Path) -> list[Path]:
    """Return the Python files in the folder of `file` that it imports, directly or through each other."""
    return sorted(imported_modules([file], [file.parent], within=file.parent) - {file})


def imported_modules(files: Iterable[Path], roots: Sequence[Path], within: Path = Path("/")) -> set[Path]:
    """Return `files` and all that they import from the folders `roots`. Relative imports stay below `within`."""
    found: set[Path] = set()
    waiting = list(files)
    while waiting:
        if (module := waiting.pop()) in found:
            continue
        found.add(module)
        for level, name in _imports(parse(module)):
            if not level and name.partition(".")[0] not in _RESERVED:
                waiting += (file for root in roots for file in _files_of(name, root))
            elif 0 < level < len(module.parents) and within in module.parents[level:]:
                waiting += _files_of(name, module.parents[level - 1])
                if within not in roots:
                    waiting += (file for folder in module.parents[:level] for file in _files_of("__init__", folder))
    return found


def package_root(file: Path) -> Path:
    """Return the folder above the outermost package that holds `file`, or the file's folder if it is in no package."""
    folders = []
    for folder in file.parents[:-1]:
        is_top_of_copy = os.path.isfile(folder / MANIFEST) or is_session(folder.parent)
        if is_top_of_copy or "." in folder.name or not is_own_folder(str(folder)):
            break
        folders.append(folder)
    depth = 0
    # A package needs no `__init__.py`, so the file's own imports count as well.
    for level, name in _imports(parse(file)):
        depth = max(depth, level)
        top, _, rest = name.partition(".")
        if level or top in _RESERVED or any(_files_of(name, file.parent)):
            continue
        for index, folder in enumerate(folders):
            if folder.name == top and any(_files_of(rest, folder)):
                depth = max(depth, index + 1)
                break
    while depth < len(folders) and os.path.isfile(folders[depth] / "__init__.py"):
        depth += 1
    return file.parents[min(depth, len(folders))]


def import_root(file: Path) -> Path:
    """Return `package_root`, or the file's folder if an editable installation's import hook provides the package."""
    top = package_root(file)
    is_installed = top != file.parent and has_import_hook(file.relative_to(top).parts[0])
    return file.parent if is_installed else top


def _files_of(name: str, folder: Path) -> Iterator[Path]:
    """Yield the files below `folder` that an import of the dotted `name` runs."""
    path = folder
    for part in filter(str.isidentifier, name.split(".")):
        path /= part
        yield from filter(os.path.isfile, (path / "__init__.py", path.with_suffix(".py")))


def _imports(tree: ast.Module) -> Iterator[tuple[int, str]]:
    """Yield the number of leading dots and the dotted name of everything that the code imports."""
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=names):
                yield from ((0, each.name) for each in names)
            case ast.ImportFrom(module=module, names=names, level=level):
                yield from ((level, f"{module or ''}.{each.name}") for each in names)
            case ast.Call(
                func=ast.Name(id="import_module") | ast.Attribute(attr="import_module"),
                args=[ast.Constant(value=str(name)), *_],
            ):
                yield 0, name
