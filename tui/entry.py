"""The script `tradetui`: Ctrl-C ends it without a traceback, also while the program still loads."""

from __future__ import annotations

import gc
import os
import sys

from core.runtime.interrupts import ended_by_interrupt


def _halt_first() -> None:
    """Halt the gateways as early as possible. Garbage collection and BLAS threads cost a sixth of the time to that."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    gc.disable()
    from core.commands.remote.first_halt import halt_gateways

    halt_gateways(sys.argv[2:])
    gc.enable()


def main() -> None:
    """Run the command line."""
    with ended_by_interrupt():
        if sys.argv[1:2] == ["kill"]:
            _halt_first()
        from tui.cli.commands import main as run_command
    try:
        run_command()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
