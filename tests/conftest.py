"""The event loop policy and the home directory of every test."""

from __future__ import annotations

import asyncio

import pytest

# Before the first import from it, so that assertions in shared helpers show their values too.
pytest.register_assert_rewrite("tests.support")

from tests.support.event_loop import SteadyPolicy  # noqa: E402

asyncio.set_event_loop_policy(SteadyPolicy())


@pytest.fixture(autouse=True, scope="session")
def _own_home(tmp_path_factory):
    """Keep tests away from the developer's own sessions, themes and record of trusted sessions."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TRADETUI_HOME", str(tmp_path_factory.mktemp("home")))
        yield
