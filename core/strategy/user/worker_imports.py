"""Lets a strategy's worker processes import its file, whose module has a name that no folder holds.

Workers that are not forked, such as those of `spawn`, `forkserver` and joblib, import each function and class that they
are sent. They inherit `sys.path` and the environment, so a stub on that path can run the file that a variable names.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from types import ModuleType
from typing import Final

from kernels import cache
from net.storage.files import PRIVATE, replace_file

_VARIABLE: Final = "_TRADETUI_STRATEGY_FILES"
"""A JSON object with the file and the package of each strategy's module."""
_FILES_MAX: Final = 32
"""The variable keeps this many earlier modules. A notebook may load more than an environment can hold."""
_FOLDER: Final = "site-packages"
"""With this name, the trial does not take the stubs for files of the user's project."""
_STUB: Final = f"""\
# Written by tradetui, so that a worker process can import a strategy.
__file__, __package__ = __import__("json").loads(__import__("os").environ["{_VARIABLE}"])[__name__]
__spec__ = None
__import__("sys").dont_write_bytecode = True  # A session's copy of the project must not change.
exec(compile(__import__("pathlib").Path(__file__).read_bytes(), __file__, "exec"))
"""


def share_with_workers(module: ModuleType) -> None:
    """Make `module` importable by name in new child processes. Without a private cache folder, they fail to import."""
    folder = cache.use() / _FOLDER
    stub = folder / f"{module.__name__}.py"
    with contextlib.suppress(OSError):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if folder.stat().st_uid != os.getuid():  # NUMBA_CACHE_DIR may name a shared directory.
            return
        if not stub.exists() or stub.read_bytes() != _STUB.encode():
            replace_file(stub, _STUB.encode(), mode=PRIVATE, durable=False)
        files = json.loads(os.environ.get(_VARIABLE, "{}"))
        files = {name: each for name, each in list(files.items())[-_FILES_MAX:] if name != module.__name__}
        files[module.__name__] = (os.path.abspath(module.__file__ or ""), module.__package__)
        os.environ[_VARIABLE] = json.dumps(files)
        if str(folder) not in sys.path:
            sys.path.append(str(folder))
