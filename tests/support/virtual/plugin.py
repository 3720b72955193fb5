"""The markers `virtual` and `real`, which choose the machine on which a test runs, and their options."""

from __future__ import annotations

import threading

import pytest

from tests.support.virtual.time_limit import TimeLimit

_TIME_LIMIT = pytest.StashKey[TimeLimit]()

ALSO_REAL = pytest.mark.parametrize((), [pytest.param(id="virtual"), pytest.param(id="real", marks=pytest.mark.real)])
"""Runs a test that is marked `virtual` a second time, with real processes."""


def real_case(value: str):
    """Return a parameter with which a test that is marked `virtual` uses real processes."""
    return pytest.param(value, id=f"{value}-real", marks=pytest.mark.real)


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, default=0, help="the seed of the tests that run in virtual time")
    parser.addoption("--real-processes", action="store_true", help="use real processes in every test marked swarm")


def _is_virtual(test: pytest.Item) -> bool:
    markers = {marker.name for marker in test.iter_markers()}
    if "swarm" in markers and test.config.getoption("--real-processes"):
        return False
    return "virtual" in markers and "real" not in markers


@pytest.hookimpl(optionalhook=True)
def pytest_timeout_set_timer(item, settings):
    """Replace pytest-timeout's wall-clock timer in a virtual test."""
    uses_signal = settings.method == "signal" and threading.current_thread() is threading.main_thread()
    if not (uses_signal and _is_virtual(item)):
        return None
    item.stash[_TIME_LIMIT] = TimeLimit(settings.timeout)
    item.stash[_TIME_LIMIT].start()
    return True


@pytest.hookimpl(optionalhook=True)
def pytest_timeout_cancel_timer(item):
    if _TIME_LIMIT in item.stash:
        item.stash[_TIME_LIMIT].cancel()


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    """Run the test function on a virtual machine. Its fixtures are set up before that, on the real machine."""
    if not _is_virtual(pyfuncitem):
        return (yield)
    from tests.support.virtual.stand_ins import virtual_machine  # It imports the whole product.

    with virtual_machine(pyfuncitem.config.getoption("--seed")) as machine:
        if _TIME_LIMIT in pyfuncitem.stash:
            pyfuncitem.stash[_TIME_LIMIT].watch(machine.scheduler)
        return (yield)
