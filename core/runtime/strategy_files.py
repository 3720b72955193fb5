"""Finds the modules and data files that a strategy file uses from its folder, so that a session can copy them.

The code is parsed, not run, so a file that only `start` or a rare branch opens is found too.
"""

from __future__ import annotations

import ast
import contextlib
import errno
import filecmp
import os
import re
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from core.own_packages import NAMES
from net.bounded import MIB, LimitError, read_bytes

CODE_BYTES_MAX: Final = 4 * MIB
FILES_MAX: Final = 2_000
BYTES_MAX: Final = 256 * MIB
"""Limit on the total size of the files that are copied with the strategies."""

_RESERVED: Final = frozenset((*sys.stdlib_module_names, *NAMES, "tradetui"))
_RELATIVE_PATH: Final = re.compile(r"[^/\n\0]{1,200}(/[^/\n\0]{1,200}){0,10}")


def modules_beside(file: Path) -> list[Path]:
    """Return the Python files in the folder of `file` that it imports, directly or through each other."""
    return sorted(_parsed_modules(file).keys() - {file})


def files_beside(strategies: Iterable[Path]) -> dict[Path, Path]:
    """Return the modules and data files that the strategy files use, keyed by their path relative to the strategy.

    Raises OSError if they are too many or too large, or if two different files would have the same relative path.
    """
    strategies = list(strategies)
    found = {Path(file.name): file for file in strategies}
    size = 0
    for file in strategies:
        for path in _used_by(file):
            relative = path.relative_to(file.parent)
            if relative in found:
                if found[relative] != path:
                    problem = f"two strategies use different files named {relative}; rename one of them"
                    raise OSError(errno.EEXIST, problem, str(file))
                continue
            found[relative] = path
            size += path.stat().st_size
            if size > BYTES_MAX or len(found) > FILES_MAX:
                problem = (
                    f"with {relative}, the files that it uses exceed what a session copies ({FILES_MAX:,} files,"
                    f" {BYTES_MAX // MIB} MiB); move large data to another folder and open it by its absolute path"
                )
                raise OSError(errno.EFBIG, problem, str(file))
    for file in strategies:
        found.pop(Path(file.name), None)
    return found


def copy_files(files: Mapping[Path, Path], folder: Path) -> None:
    """Copy each file to its relative path in `folder`. Raises OSError."""
    for relative, file in files.items():
        (folder / relative).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, folder / relative)


def changed_files(strategies: Iterable[Path], folder: Path) -> list[Path]:
    """Return the strategy files, and the files that they use, that differ from their copies in `folder`.

    A strategy file that is not on this machine counts as unchanged.
    """
    originals = {Path(file.name): file for file in strategies if os.path.isfile(file)}
    with contextlib.suppress(OSError):
        originals |= files_beside(originals.values())
    changed = []
    for relative, file in originals.items():
        with contextlib.suppress(OSError):
            if not (folder / relative).exists() or not filecmp.cmp(file, folder / relative, shallow=False):
                changed.append(file)
    return changed


def _used_by(file: Path) -> Iterator[Path]:
    for module, tree in _parsed_modules(file).items():
        yield module
        # Only code that uses `__file__` can find a copied data file.
        if any(isinstance(node, ast.Name) and node.id == "__file__" for node in ast.walk(tree)):
            for text in sorted(set(_texts(tree))):
                for folder in dict.fromkeys((module.parent, file.parent)):
                    yield from _named_files(folder, module.stem, text)


def _parsed_modules(file: Path) -> dict[Path, ast.Module]:
    parsed: dict[Path, ast.Module] = {}
    waiting = [file]
    while waiting:
        if (module := waiting.pop()) not in parsed:
            try:
                parsed[module] = ast.parse(read_bytes(module, CODE_BYTES_MAX))
            except (OSError, LimitError, SyntaxError, ValueError, RecursionError, MemoryError):
                parsed[module] = ast.Module([], [])  # importing it will report the problem
            waiting += _imported_files(parsed[module], module, file.parent)
    return parsed


def _imported_files(tree: ast.Module, module: Path, root: Path) -> Iterator[Path]:
    for level, name in _imports(tree):
        if level >= len(module.relative_to(root).parts) or (not level and name.partition(".")[0] in _RESERVED):
            continue
        path = module.parents[level - 1] if level else root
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


def _texts(tree: ast.Module) -> Iterator[str]:
    """Yield the code's string literals. The fields of an f-string become `*`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value
        elif isinstance(node, ast.JoinedStr):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "*" for part in node.values)


def _named_files(folder: Path, stem: str, text: str) -> Iterator[Path]:
    """Yield the files below `folder` that a string literal in a strategy, `text`, may refer to.
    `text` can be a file, a folder, a glob pattern, or a suffix such as `.pkl` for the module's name, `stem`."""
    text = re.sub(r"\*+", "*", text.removeprefix("./").strip("/"))  # as in `dirname(__file__) + "/model.pkl"`
    if not _RELATIVE_PATH.fullmatch(text) or {".", ".."} & set(text.split("/")):
        return
    if "*" not in text:
        paths = [folder / text, *([folder / f"{stem}{text}"] if text.startswith(".") else [])]
    elif re.search(r"\.[A-Za-z]\w*$", text):  # without a suffix, almost any f-string would match
        paths = sorted(filter(os.path.isfile, folder.glob(text)))
    else:
        return
    for path in paths:
        if os.path.isfile(path):
            yield path
        for parent, folders, names in os.walk(path):
            folders[:] = sorted(name for name in folders if not name.startswith((".", "__pycache__")))
            yield from filter(os.path.isfile, (Path(parent, name) for name in sorted(names) if name[0] != "."))
