"""The script that a running program executes for `tradetui profile --pid`, followed by a call of `start`.

It interrupts the main thread, where Python would print an error and swallow a Ctrl-C. So it only starts a thread.
"""

import _thread
import os
import sys
import time

PACKAGE = "_tradetui_attached"
"""The probe's name in the program. Under its usual name, marks that are imported meanwhile would hold on to it."""


def start(folder: str) -> None:
    if not all(isinstance(each, type(os.getpid)) for each in (_thread.start_new_thread, time.sleep)):
        _refuse(folder, "it has replaced threads or time.sleep, as gevent does; start it with `tradetui profile --`")
    elif os.path.isdir(folder):  # The collector may have ended while the main thread was blocked.
        _thread.start_new_thread(_enter, (folder,))


def _enter(folder: str) -> None:
    package = os.path.join(folder, "_tradetui_probe")

    def unload() -> None:
        if sys.modules.get(PACKAGE) is module:
            for path in [each for each in list(sys.path_importer_cache) if str(each).startswith(package)]:
                sys.path_importer_cache.pop(path, None)
            for name in sorted((each for each in list(sys.modules) if str(each).startswith(PACKAGE)), reverse=True):
                sys.modules.pop(name, None)

    module = type(sys)(PACKAGE)
    module.__path__ = [package]
    try:
        if "_tradetui_probe" not in sys.modules and sys.modules.setdefault(PACKAGE, module) is module:
            __import__(f"{PACKAGE}.attached").attached.AttachedProbe(unload).stay()
        else:
            _refuse(folder, "it has a probe already; `tradetui sessions` lists the sessions")
    except Exception as error:
        _refuse(folder, f"the probe failed: {type(error).__name__}: {error}")
    finally:
        unload()


def _refuse(folder: str, reason: str) -> None:
    try:
        with open(os.path.join(folder, "refusal"), "w", encoding="utf-8", errors="replace") as file:
            file.write(reason)
    except OSError:
        pass
