"""Do what the probe does for `--try`, so that a test program can compare single calls."""

import contextlib
import importlib.util
import sys
from pathlib import Path

_FILE = Path(__file__).parents[3] / "core" / "timing" / "probe" / "trial.py"
_spec = importlib.util.spec_from_file_location("_tradetui_trial", _FILE, submodule_search_locations=[str(_FILE.parent)])
trial = sys.modules[_spec.name] = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(trial)


def start(old, new, *args, tolerance=0.0, **kwargs):
    """Fork a copy, call `old` for real, and return the trial. `new` is a function of the main module, or a name."""
    name = new if isinstance(new, str) else f"__main__:{new.__qualname__}"
    tried = trial.Trial(f"__main__:{old.__qualname__}", name, tolerance)
    assert tried.due()
    copy = tried.fork(old, args, kwargs)
    raised = True
    with contextlib.suppress(Exception):
        old(*args, **kwargs)
        raised = False
    tried.returned(copy, raised)
    return tried


def report_of(tried):
    """Wait for the only report of `tried`."""
    trial.finish([tried])
    (report,) = tried.poll()
    return report


def compare(old, new, *args, **options):
    return report_of(start(old, new, *args, **options))
