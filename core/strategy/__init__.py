"""Turns prices into proposals: built-in agents, user strategies, pattern matching, trade memory and risk sizing."""

import importlib
import importlib.util
import sys

# The wheel moves `tradetui.py` out of this folder, and installs it in the package that strategies import.
if importlib.util.find_spec(f"{__name__}.tradetui") is None:
    sys.modules[f"{__name__}.tradetui"] = importlib.import_module("tradetui")
