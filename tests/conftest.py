"""Settings for every test: the event loop, the garbage collector, Hypothesis and the home directory."""

from __future__ import annotations

import asyncio
import atexit
import gc

import pytest
from hypothesis import HealthCheck, settings

# Before the first import from it, so that assertions in shared helpers show their values too.
pytest.register_assert_rewrite("tests.support")

from tests.support.event_loop import SteadyPolicy  # noqa: E402

asyncio.set_event_loop_policy(SteadyPolicy())

# With the default thresholds, the collector takes a sixth of the tests' processor time.
gc.set_threshold(50_000, 10, 10)

# No test may fail because the machine is busy.
settings.register_profile("untimed", settings.default, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


def pytest_collection_finish():
    """Exempt the imported modules and the collected tests from garbage collection: they live until the end."""
    gc.freeze()
    atexit.register(gc.unfreeze)  # or DuckDB reports its frozen objects as leaked


@pytest.fixture(autouse=True, scope="session")
def _own_home(tmp_path_factory):
    """Keep tests away from the developer's own sessions, themes and record of trusted sessions."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TRADETUI_HOME", str(tmp_path_factory.mktemp("home")))
        yield
