"""The script `tradetui`: Ctrl-C ends it without a traceback, also while the program still loads."""

from __future__ import annotations

import sys

from core.runtime.interrupts import ended_by_interrupt


def main() -> None:
    """Run the command line."""
    with ended_by_interrupt():
        if sys.argv[1:2] == ["kill"]:
            from core.commands.remote.first_halt import halt_gateways

            halt_gateways(sys.argv[2:])
        from tui.cli.commands import main as run_command
    try:
        run_command()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
