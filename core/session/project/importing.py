"""Makes a strategy's own modules importable, in its project or in a session's copy."""

from __future__ import annotations

import functools
import importlib
import os
import sys
from collections.abc import Sequence
from importlib import machinery
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final

from core.own_packages import NAMES, root
from core.session.project.imports import import_root, is_self_contained, modules_beside, package_root
from core.session.project.manifest import Manifest, enclosing_copy
from core.session.project.ownership import is_own_folder

_appended: Final[list[str]] = []
"""The folders that this module appended to `sys.path`, newest first."""
_projects: Final[set[Path]] = set()
"""The folders below which `_SourceLoader` loads modules."""
_loaded: Final[dict[str, tuple[str, bytes]]] = {}
"""The file and the source of each module that `_SourceLoader` loaded, keyed by module name."""


class _SourceLoader(machinery.SourceFileLoader):
    """Loads a module without bytecode files, which would change a copy that the user approved byte for byte."""

    def get_code(self, fullname: str) -> CodeType:
        source = self.get_data(self.path)
        _loaded[fullname] = (self.path, source)
        return compile(source, self.path, "exec", dont_inherit=True)


def prepare_imports(strategy: Path) -> str:
    """Set this process up to run the file `strategy`, and return the name of its package, or "".

    Installed modules take precedence over those in the strategy's folder. Raises OSError.
    """
    if is_self_contained([strategy]):
        return ""
    top = package_root(strategy)
    folders = [strategy.parent, import_root(strategy)]
    if copy := enclosing_copy(strategy):
        folders += _enter_copy(*copy)
    _load_from_source(copy[0] if copy else top)
    others = [entry for entry in sys.path if entry not in _appended]
    _appended[:] = dict.fromkeys([*(entry for entry in map(str, folders) if entry not in others), *_appended])
    sys.path[:] = [*others, *_appended]
    importlib.invalidate_caches()
    _forget_outdated(strategy, folders)
    return ".".join(strategy.parent.relative_to(top).parts)


def _enter_copy(top: Path, manifest: Manifest) -> list[Path]:
    """Create the empty folders of the copy in `top`, and return its import folders."""
    for name in manifest.folders:  # `join` copies no empty folders.
        (top / name).mkdir(parents=True, exist_ok=True)
    return [top / name for name in manifest.search_path]


def _load_from_source(project: Path) -> None:
    _projects.add(project)
    if _finder not in sys.path_hooks:
        sys.path_hooks.insert(0, _finder)
    for entry in list(sys.path_importer_cache):
        if f"{entry}/".startswith(f"{project}/"):
            sys.path_importer_cache.pop(entry, None)


def _finder(entry: str) -> machinery.FileFinder:
    folder = Path(os.path.abspath(entry))
    # Shared code above a strategy counts as well, once the strategy has put its folder on `sys.path`.
    above = {parent for project in _projects for parent in project.parents if str(parent) in sys.path} - {root()}
    is_in_project = folder != root() and not (_projects | above).isdisjoint((folder, *folder.parents))
    if not (is_in_project and os.path.isdir(folder) and is_own_folder(str(folder))):
        raise ImportError("not a folder of a strategy's project")  # Python then tries its next path hook.
    return machinery.FileFinder(
        str(folder),
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (_SourceLoader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )


def _forget_outdated(strategy: Path, folders: Sequence[Path]) -> None:
    """Drop the user's modules that must be imported again.

    A notebook loads strategies again after an edit, and two projects can each have a `helpers.py`.
    """
    beside = set(map(str, modules_beside(strategy)))
    # Any module may hold objects of an outdated one.
    drops_all = any(_is_outdated(name, folders) for name in list(_loaded))
    for name, (file, _) in list(_loaded.items()):
        if (drops_all or file in beside) and name.partition(".")[0] not in NAMES:
            del _loaded[name]
            module = sys.modules.pop(name, None)
            package, _, attribute = name.rpartition(".")
            if module is not None and getattr(sys.modules.get(package), attribute, None) is module:
                delattr(sys.modules[package], attribute)


def _is_outdated(name: str, folders: Sequence[Path]) -> bool:
    file, source = _loaded[name]
    stem = name.replace(".", "/")
    rivals = (f"{folder}/{stem}{ending}" for folder in folders for ending in ("/__init__.py", ".py"))
    try:
        return next(filter(os.path.isfile, rivals), file) != file or Path(file).read_bytes() != source
    except OSError:
        return True


def project_modules() -> dict[str, ModuleType]:
    """Return the user's own modules that were imported from a strategy's project, by name.

    Libraries that `pip install --target` has put into the project are left out.
    """
    return {
        name: sys.modules[name]
        for name, (file, _) in list(_loaded.items())
        if name in sys.modules and not _holds_libraries(file.rpartition(f"/{name.replace('.', '/')}")[0])
    }


@functools.cache
def _holds_libraries(folder: str) -> bool:
    return any(Path(folder).glob("*.dist-info"))


def is_project_spec(spec: machinery.ModuleSpec) -> bool:
    """Return whether a module that is about to be imported belongs to a strategy's project."""
    return isinstance(spec.loader, _SourceLoader)


def is_project_module(file: str) -> bool:
    """Return whether `file` is a module that was imported from a strategy's project."""
    return any(file == path for path, _ in list(_loaded.values()))
