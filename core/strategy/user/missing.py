"""Explains why a strategy cannot find a module, a class or a file, and what to do about it."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from typing import Final

from core.own_packages import NAMES
from core.session.project.imports import package_root
from core.session.project.ownership import is_session, own_search_path
from net.extras import installer

_DISTRIBUTIONS: Final = {
    "PIL": "pillow",
    "bs4": "beautifulsoup4",
    "cv2": "opencv-python",
    "dateutil": "python-dateutil",
    "dotenv": "python-dotenv",
    "imblearn": "imbalanced-learn",
    "pypfopt": "pyportfolioopt",
    "pywt": "PyWavelets",
    "skimage": "scikit-image",
    "sklearn": "scikit-learn",
    "skopt": "scikit-optimize",
    "talib": "TA-Lib",
    "umap": "umap-learn",
    "yaml": "PyYAML",
}
"""The name to install, for common modules whose distribution is named differently."""


def explain_missing(strategy: Path | None, error: BaseException, text: str) -> str:
    """Return the cause and the remedy if `error`, whose message is `text`, is about something missing; otherwise ""."""
    if isinstance(error, (ImportError, AttributeError)) and (hidden := _hidden_module(strategy, text)):
        return f"your {hidden} cannot be imported, because tradetui has a package of that name; rename yours"
    if isinstance(error, ModuleNotFoundError) and error.name:
        return _missing_module(error.name)
    if isinstance(error, AttributeError) and (name := _class_of_script(text)):
        return (
            f"the class {name} was pickled by the script or notebook that defines it (`__main__`); move it to a module"
            " next to the strategy, import it from there for training, and save the model again"
        )
    if isinstance(error, FileNotFoundError) and strategy is not None and error.filename is not None:
        path = Path(str(error.filename))
        return _missing_file(strategy, path)
    return ""


def _hidden_module(strategy: Path | None, text: str) -> str:
    """Return the user's file or folder that the error `text` is about, if a package of tradetui hides it."""
    found = re.search(rf"(?:module|named|from) '({'|'.join(NAMES)})[.']", text)
    if found is None or strategy is None:
        return ""
    for folder in (strategy.parent, package_root(strategy), *own_search_path()):
        for name in (f"{found[1]}.py", f"{found[1]}/"):
            if os.path.exists(f"{folder}/{name}"):
                return name
    return ""


def _missing_module(name: str) -> str:
    if "." in name:
        return f"module {name!r} was not found: check its package's version or, if it is yours, import it in start()"
    distribution = _DISTRIBUTIONS.get(name, name)
    return (
        f"module {name!r} is not installed: install it with `pipx inject tradetui {distribution}` or, without pipx,"
        f" `{installer()} {distribution}`. If it is yours, put it next to the strategy and import it there"
    )


def _class_of_script(text: str) -> str:
    found = re.search(r"attribute '([\w.]+)'", text)
    is_about_main = "module '__main__'" in text or repr(sys.modules["__main__"]) in text
    return found[1] if found and is_about_main else ""


def _missing_file(strategy: Path, path: Path) -> str:
    top = next((folder for folder in strategy.parents if is_session(folder)), strategy.parent)
    if not path.is_absolute():
        return (
            f"{path} was not found in the working directory; put the file there, or build its path from `__file__` so"
            " that a new session copies it"
        )
    if not path.is_relative_to(top):
        return f"{path} was not found on this host; put the file there, or correct the path"
    what = f"{os.path.relpath(path, strategy.parent)} was not found next to the strategy"
    return (
        f"{what}. Check the path. If the file exists in your project, open it in start() so that a new session copies"
        " it, or open it by its absolute path"
    )
