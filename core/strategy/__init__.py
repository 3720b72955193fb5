"""Turns prices into proposals: patterns, news, memory, signals, risk and the plan of orders.

It imports only the base (`model`, `market`, `session` and `timing`).
"""

import importlib
import importlib.util
import sys

# The wheel moves `api.py` out of this folder and into the package `tradetui`, which forwards its names.
if importlib.util.find_spec(f"{__name__}.api") is None:
    sys.modules[f"{__name__}.api"] = importlib.import_module("tradetui")
