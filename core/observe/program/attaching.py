"""Makes a running Python load the probe, for `tradetui profile --pid`.

`sys.remote_exec` works only between equal versions of Python, so a second copy of the program's interpreter calls it.

That runs the program's executable with our privileges, so another user's process is refused, even for root. The program
then executes `entry.py` in the session: whoever could replace that private file could run code in the program.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil

from core.model.errors import SessionError
from core.observe.program.explanations import one_sentence
from core.observe.program.wire import AGENT_FOLDER
from net.storage.files import PRIVATE, replace_file

HELPER_TIMEOUT_S: Final = 60.0
INSTEAD: Final = "start the program with `tradetui profile -- COMMAND` instead"
NO_PERMISSION: Final = (
    "the system does not permit it. Linux needs the capability CAP_SYS_PTRACE, or kernel.yama.ptrace_scope = 0, and "
    f"macOS needs root for both processes; or {INSTEAD}"
)
_DENIED: Final = 77
_HELPER: Final = f"""
import sys
if not hasattr(sys, "remote_exec"):
    sys.exit("it runs Python %d.%d, and --pid needs CPython 3.14 or later" % sys.version_info[:2])
if "t" in sys.abiflags:
    sys.exit("it runs a free-threaded Python")
try:
    if sys.argv[2:]:
        sys.remote_exec(int(sys.argv[1]), sys.argv[2])
except Exception as error:
    cause = error
    while cause and not isinstance(cause, PermissionError):
        cause = cause.__cause__ or cause.__context__
    sys.exit({_DENIED} if cause else str(error))
"""


def refusal(pid: int, reason: str) -> str:
    return one_sentence(f"cannot attach to process {pid}: {reason}")


def command_of(pid: int) -> tuple[str, ...]:
    """Return the command line of a process. Raises SessionError if the probe is known to be unable to enter it."""
    with _explained(pid):
        process = psutil.Process(pid)
        _call_helper(process)
        return tuple(process.cmdline() or [process.exe()])


def enter(pid: int, folder: Path, script: Path) -> psutil.Process:
    """Ask a process to load the probe from `folder`, and return the process. Raises SessionError.

    The process reads `script` when its main thread next runs Python code, and prints an error if it is gone by then.
    """
    with _explained(pid):
        process, source = psutil.Process(pid), AGENT_FOLDER.with_name("entry.py").read_text(encoding="utf-8")
        replace_file(script, f"{source}\nstart({str(folder)!a})\n".encode(), mode=PRIVATE, durable=False)
        root = f"/proc/{pid}/root"
        if os.path.isdir(root) and not all(os.path.exists(f"{root}{path}") for path in (script, folder)):
            raise SessionError(f"it cannot see {folder}; run tradetui inside its container")
        _call_helper(process, str(pid), str(script))
        return process


@contextlib.contextmanager
def _explained(pid: int) -> Iterator[None]:
    try:
        yield
    except (psutil.NoSuchProcess, OverflowError):
        raise SessionError(refusal(pid, "there is no such process")) from None
    except psutil.AccessDenied:
        raise SessionError(refusal(pid, NO_PERMISSION)) from None
    except (SessionError, OSError, subprocess.TimeoutExpired) as error:
        raise SessionError(refusal(pid, str(error))) from None


def _call_helper(process: psutil.Process, *arguments: str) -> None:
    # These checks come first, because the helper runs the process's executable with this user's rights.
    if process.uids().effective != os.geteuid():
        raise SessionError(f"it belongs to the user {process.username()}; run tradetui as that user")
    if not re.fullmatch(r"(python|pypy)[\d.]*[a-z]{0,2}", Path(process.exe()).name, re.IGNORECASE):
        raise SessionError(f"it runs {process.name()}, not Python; give the id of the Python process, not of a wrapper")
    words = [process.exe(), "-I", "-S", "-c", _HELPER, *arguments]
    done = subprocess.run(words, input=b"", capture_output=True, timeout=HELPER_TIMEOUT_S, check=False)
    if done.returncode == _DENIED:
        raise psutil.AccessDenied
    if done.returncode:
        raise SessionError(f"{done.stderr.decode(errors='replace').strip()}; {INSTEAD}")
