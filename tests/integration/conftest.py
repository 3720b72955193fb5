"""Tests of links run on each QUIC library, and between two of them."""

from __future__ import annotations

import pytest

from tests.support.net import endpoints

LIBRARIES = (("aioquic", "aioquic"), ("qh3", "qh3"), ("aioquic", "qh3"), ("qh3", "aioquic"))


@pytest.fixture(params=LIBRARIES, ids="-".join)
def quic_libraries(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """See `tests.support.net.endpoints.LIBRARIES`."""
    monkeypatch.setattr(endpoints, "LIBRARIES", request.param)
