"""The source of the public package `tradetui`; `force-include` in pyproject.toml lists all its files."""

import importlib
import importlib.util
import sys

# The wheel moves `tradetui.py` out of this folder.
if importlib.util.find_spec(f"{__name__}.tradetui") is None:
    sys.modules[f"{__name__}.tradetui"] = importlib.import_module("tradetui")
