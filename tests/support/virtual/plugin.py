"""The marker `virtual`, which runs a test on a virtual machine, and its options."""

from __future__ import annotations

import pytest

VIRTUAL_AND_REAL = pytest.mark.parametrize(
    (), [pytest.param(id="virtual", marks=pytest.mark.virtual), pytest.param(id="real")]
)
"""Runs a test twice: in virtual time, and with real processes."""


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, default=0, help="the seed of the tests that run in virtual time")
    parser.addoption("--real-processes", action="store_true", help="ignore the marker virtual on tests marked swarm")


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    """Run the test function on a virtual machine. Its fixtures are set up before that, on the real machine."""
    is_real = pyfuncitem.config.getoption("--real-processes") and pyfuncitem.get_closest_marker("swarm")
    if is_real or not pyfuncitem.get_closest_marker("virtual"):
        return (yield)
    from tests.support.virtual.stand_ins import virtual_machine  # It imports the whole product.

    with virtual_machine(pyfuncitem.config.getoption("--seed")):
        return (yield)
