"""The function that the installed `tradetui` script calls. It makes our packages importable, and runs `tui.entry`.

The script imports this file as `_tradetui.tui.script`, while `core` and `tui` may still name another program's
packages (see `core/own_packages.py`).
"""

import sys

from _tradetui import prefer


def main() -> None:
    prefer()
    try:
        from tui import entry
    except KeyboardInterrupt:  # From `entry.main` on, the command handles Ctrl-C itself.
        sys.exit(130)
    entry.main()
