"""Runs the command line without asyncio's eager tasks, with which the monitor of release 0.4 fails on Python 3.13.

`tradetui bench against` also runs this file in other releases, so it must use only what every release provides.
"""

import asyncio
import runpy

if __name__ == "__main__":
    vars(asyncio).pop("eager_task_factory", None)  # Textual uses the factory only if it exists.
    runpy.run_module("tui.entry", run_name="__main__", alter_sys=True)
