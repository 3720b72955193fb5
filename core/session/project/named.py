"""Finds the files in a strategy's folder that its code names, which a rare branch may open long after the trial."""

from __future__ import annotations

import ast
import errno
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from core.session.project.imports import modules_beside, parse
from core.session.project.ownership import is_environment, is_own_folder, is_session
from net.bounded import MIB

FILES_MAX: Final = 2_000
BYTES_MAX: Final = 256 * MIB
"""Limit on the total size of the files that are copied with the strategies."""

_RELATIVE_PATH: Final = re.compile(r"[^/\n\0]{1,200}(/[^/\n\0]{1,200}){0,10}")


class Budget:
    """Counts files against the limits of a session's copy."""

    def __init__(self) -> None:
        self._files: set[Path] = set()
        self._bytes = 0

    def admit(self, file: Path) -> bool:
        """Count `file`, and return whether the limits still hold. Raises OSError if the file is missing."""
        if file not in self._files:
            self._files.add(file)
            self._bytes += file.stat().st_size
        return self._bytes <= BYTES_MAX and len(self._files) <= FILES_MAX


def limit_error(strategy: Path, file: Path) -> OSError:
    """Return the error for a `file` that does not fit into the copy."""
    problem = (
        f"with {os.path.relpath(file, strategy.parent)}, the files that it uses exceed what a session copies"
        f" ({FILES_MAX:,} files, {BYTES_MAX // MIB} MiB); move large data to another folder and open it by its"
        " absolute path"
    )
    return OSError(errno.EFBIG, problem, str(strategy))


def has_suffix(pattern: str) -> bool:
    """Return whether a glob pattern selects one type of file. Any other pattern may match unrelated files."""
    return re.search(r"\.[A-Za-z]\w*$", pattern) is not None


def named_files(strategy: Path) -> Iterator[Path]:
    """Yield the file `strategy`, and the modules and data files that it names in its folder, possibly repeatedly."""
    for module in (strategy, *modules_beside(strategy)):
        yield module
        tree = parse(module)
        if any(isinstance(node, ast.Name) and node.id == "__file__" for node in ast.walk(tree)):
            for text in sorted(set(_texts(tree))):
                for folder in dict.fromkeys((module.parent, strategy.parent)):
                    yield from _matches(folder, module.stem, text)


def _texts(tree: ast.Module) -> Iterator[str]:
    """Yield the string literals that may be paths. `x / "data" / "a.csv"` names one file, and not all of `data`."""
    skipped: set[ast.AST] = set()
    tails: dict[ast.AST, str] = {}
    for node in ast.walk(tree):  # Parents come before their children.
        match node:
            case ast.Subscript(slice=key) | ast.Call(func=ast.Attribute(attr="get"), args=[key, *_]):
                skipped.add(key)
            case ast.Dict(keys=keys):
                skipped.update(key for key in keys if key and _text(key).isidentifier())
            case ast.Compare(left=left, comparators=others):
                skipped.update((left, *others))
            case ast.Call(func=ast.Name(id="print"), args=arguments):
                skipped.update(arguments)
            case ast.BinOp(left=ast.BinOp(op=ast.Div(), right=folder), op=ast.Div(), right=name):
                tail = _text(name) + tails.get(name, "")
                if _text(name) and ("*" not in tail or has_suffix(tail)):
                    tails[folder] = f"/{tail}"
        if node not in skipped and (text := _text(node)):
            yield text + tails.get(node, "")


def _text(node: ast.AST) -> str:
    """Return the text of a string literal, with `*` for each field of an f-string; "" for any other node."""
    if isinstance(node, ast.JoinedStr):
        return "".join(_text(part) or "*" for part in node.values)
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def _matches(folder: Path, stem: str, text: str) -> Iterator[Path]:
    """Yield the files below `folder` that a string literal in a strategy, `text`, may refer to.
    `text` can be a file, a folder, a glob pattern, or a suffix such as `.pkl` for the module's name, `stem`."""
    text = re.sub(r"\*+", "*", text.removeprefix("./").strip("/"))  # as in `dirname(__file__) + "/model.pkl"`
    if not _RELATIVE_PATH.fullmatch(text) or {".", ".."} & set(text.split("/")):
        return
    # Most of a home folder has nothing to do with the strategy, so a vague name selects nothing there.
    is_home = Path(os.path.realpath(os.path.expanduser("~"))).is_relative_to(folder)
    is_vague = is_home and "/" not in text
    if "*" not in text:
        paths = [folder / text, *([folder / f"{stem}{text}"] if text.startswith(".") else [])]
        if not is_vague:
            yield from _files_below(folder / text, folder)
    elif has_suffix(text) and not (is_home and text.startswith("*")):
        paths = sorted(folder.glob(text))
    else:
        return
    yield from (path for path in paths if os.path.isfile(path) and not _is_foreign(path.parent, folder))


def _is_foreign(folder: Path, code_folder: Path) -> bool:
    """Return whether `folder` holds installed files. A strategy in a system folder keeps its data."""
    return folder.name == "__pycache__" or (is_own_folder(str(code_folder)) and not is_own_folder(str(folder)))


def _files_below(top: Path, code_folder: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(top):
        folder = Path(parent)
        if folder.name == ".git" or is_environment(folder) or is_session(folder) or _is_foreign(folder, code_folder):
            folders.clear()
            continue
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        yield from filter(os.path.isfile, (folder / name for name in sorted(names) if not name.startswith(".")))
