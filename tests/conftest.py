"""Settings for every test: the event loop, the garbage collector, Hypothesis, skips, home, ports and proxies."""

from __future__ import annotations

import asyncio
import atexit
import gc
import os
import shutil

import pytest
from hypothesis import HealthCheck, settings
from textual.app import App

from core.model.cores import usable_cores

# Before the first import from it, so that assertions in shared helpers show their values too.
pytest.register_assert_rewrite("tests.support")

from tests.support.event_loop import SteadyPolicy  # noqa: E402
from tests.support.market.bundled import share_bundled_markets  # noqa: E402
from tests.support.tiers import is_full  # noqa: E402

pytest_plugins = ["tests.support.tiers.plugin", "tests.support.virtual.plugin"]

asyncio.set_event_loop_policy(SteadyPolicy())

# With the default thresholds, the collector takes a sixth of the tests' processor time.
gc.set_threshold(50_000, 10, 10)

# No test may fail because the machine is busy, or by chance. `--hypothesis-profile random` tries new examples.
settings.register_profile(
    "random", settings.default, derandomize=False, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile("repeatable", settings.get_profile("random"), derandomize=True)
settings.load_profile("repeatable")


class FailOnSkip:
    """Turns the skip of a test or of a whole module into a failure that gives the reason."""

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self):
        report = yield
        if report.skipped and not hasattr(report, "wasxfail"):
            report.outcome, report.longrepr = "failed", report.longrepr[2]
        return report

    pytest_make_collect_report = pytest_runtest_makereport


def pytest_addoption(parser):
    parser.addoption("--fail-on-skip", action="store_true", help="treat a skipped test or module as a failure")


def pytest_configure(config):
    if config.getoption("--fail-on-skip"):
        config.pluginmanager.register(FailOnSkip())


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers():
    """Count the usable cores for `-n logical`; in a container, pytest-xdist would count those of the host."""
    if "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ:
        return None
    return usable_cores()


def pytest_collection_finish():
    """Exempt the imported modules and the collected tests from garbage collection: they live until the end."""
    gc.freeze()
    atexit.register(gc.unfreeze)  # or DuckDB reports its frozen objects as leaked


@pytest.fixture(autouse=True, scope="session")
def _own_home(tmp_path_factory):
    """Keep tests away from the developer's own sessions, themes and record of trusted sessions."""
    with pytest.MonkeyPatch.context() as patch:
        home = tmp_path_factory.mktemp("home")
        patch.setenv("TRADETUI_HOME", str(home))
        if any(name.lower() in ("http_proxy", "https_proxy", "all_proxy") for name in os.environ):
            exceptions = os.environ.get("no_proxy", os.environ.get("NO_PROXY", ""))
            patch.setenv("no_proxy", f"localhost,127.0.0.1,::1,{exceptions}")
        yield home


@pytest.fixture(autouse=True, scope="session")
def _usual_allocator():
    """Start other processes with the allocator that users have. `.ci/run` chooses a faster one for pytest itself."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("PYTHONMALLOC", "MIMALLOC_ALLOW_LARGE_OS_PAGES", "GLIBC_TUNABLES"):
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(autouse=True, scope="session")
def _own_ports():
    """Give each xdist worker its own UDP ports: a stopped or spare node's port looks free to a swarm beside it."""
    with pytest.MonkeyPatch.context() as patch:
        if worker := os.environ.get("PYTEST_XDIST_WORKER"):
            first = 10_000 + 1_000 * (int(worker.removeprefix("gw")) % 10)
            patch.setattr("core.session.store.creation._SESSION_PORTS", range(first, first + 1_000))
        yield


@pytest.fixture(autouse=True, scope="session")
def _real_task_factory():
    """Start apps under `App.run_test` with the task factory that Textual installs only in `App.run`."""
    process_messages = App._process_messages

    async def process_with_eager_tasks(app, *arguments, **options):
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        await process_messages(app, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        if hasattr(asyncio, "eager_task_factory"):
            patch.setattr(App, "_process_messages", process_with_eager_tasks)
        yield


@pytest.fixture(autouse=True, scope="module")
def _shared_markets(request):
    """Load each bundled market only once in the short tier, except in the tests of loading itself."""
    with pytest.MonkeyPatch.context() as patch:
        if not (is_full() or request.node.nodeid.startswith("tests/unit/core/market/")):
            share_bundled_markets(patch)
        yield


@pytest.fixture(autouse=True)
def _own_budgets(_own_home):
    """Keep one test's pause or use of a rate limit from the next test, which may get the same port."""
    shutil.rmtree(_own_home / "budgets", ignore_errors=True)


@pytest.fixture(autouse=True)
def _own_registry(_own_home):
    """Keep one test's sessions from the next test, which may use the same account."""
    shutil.rmtree(_own_home / "registry", ignore_errors=True)
