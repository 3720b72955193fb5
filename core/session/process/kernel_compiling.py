"""Lets trading start before the kernels are compiled.

A separate process compiles them while numpy stands in. Each kernel is switched over once it is in the cache.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.session.process.module_command import environment_of, module_command
from kernels import cache, readiness

CAPTION: Final = "numpy kernels"
"""Start of the note shown with every result computed while some kernels are not compiled."""
POLL_S: Final = 0.2
LAST_WORDS: Final = 300
"""Number of characters kept from the last output line of a failed compiler process."""


class CompilerError(RuntimeError):
    """The compiler process failed. The message is its last line of output."""


def all_compiled() -> bool:
    """Return whether the cache holds an up-to-date version of every kernel of the trading loop."""
    return all(cache.is_compiled(name) for name in readiness.TRADING)


async def compile_in_subprocess(say: Callable[[str], None]) -> None:
    """Compile the trading loop's kernels into the cache. Raises CompilerError.

    `say` receives progress lines such as `3 of 8: dtw_topk 1.93 s`. Cancelling the call kills the subprocess.
    """
    process = await asyncio.create_subprocess_exec(
        *module_command("kernels.warm"),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env=environment_of("compiler"),
    )
    assert process.stdout is not None
    last = ""
    try:
        async for line in process.stdout:
            last = line.decode(errors="replace").strip()
            say(last)
        if await process.wait() != 0:
            raise CompilerError(last[-LAST_WORDS:])
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


class KernelSwitch:
    """Switches each kernel from its numpy fallback to compiled code as soon as that is available.
    Create only one per process, because the choice of implementation is global."""

    def __init__(self) -> None:
        """Load the kernels that are already compiled. The others use their numpy fallback until `run` loads them."""
        # Imported here, so that the supervisor does not load numba.
        from kernels.warm import KERNELS

        self._missing = [kernel for kernel in KERNELS if not cache.is_compiled(kernel.name)]
        readiness.postpone(kernel.name for kernel in self._missing)
        for kernel in KERNELS:
            if kernel not in self._missing:
                kernel.warm()

    @property
    def missing(self) -> int:
        """Number of kernels that still run on numpy."""
        return len(self._missing)

    @property
    def captions(self) -> tuple[str, ...]:
        """The captions to show with every result computed now; empty once all kernels are compiled."""
        if not self._missing:
            return ()
        of = len(readiness.TRADING)
        return (f"{CAPTION}: {of - len(self._missing)} of {of} compiled",)

    async def run(self) -> None:
        """Load each kernel in a thread as soon as it is in the cache. Return when all are loaded."""
        while self._missing:
            for kernel in [kernel for kernel in self._missing if cache.is_compiled(kernel.name)]:
                await asyncio.to_thread(readiness.load, kernel.name, kernel.warm)
                self._missing.remove(kernel)
            if self._missing:
                await asyncio.sleep(POLL_S)
