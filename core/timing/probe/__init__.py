"""Code that runs inside the profiled program: standard library only, and valid Python 3.9.

The swarm's own processes also run `agent.watch`, `agent.waits` and `agent.stacks`, to explain their slow cycles.
"""

import importlib
import importlib.util
import sys

# The wheel moves `probe.py` out of this folder, and installs it as the module that marked programs import.
if importlib.util.find_spec(f"{__name__}.probe") is None:
    sys.modules[f"{__name__}.probe"] = importlib.import_module("tradetui.probe")
