"""A monitor tells nodes without steps from nodes that fail."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from core.model.signals import Missing
from core.observe.client.signals.live import NodeArchive
from core.observe.client.signals.reader import SignalReader
from core.session.store import SessionError


def latest_step(reply):
    async def ask(*request):
        return reply

    snapshot = SimpleNamespace(nodes=[SimpleNamespace(node=0, reachable=True)])
    archive = NodeArchive(SimpleNamespace(snapshot=lambda: snapshot), SimpleNamespace(ask=ask))
    return asyncio.run(SignalReader(archive).step())


def test_each_cause_of_a_missing_step_is_reported():
    assert latest_step({"found": None}) is Missing.NOT_YET
    with pytest.raises(SessionError, match="node 0 did not send its signals: refused: malformed request"):
        latest_step({"text": "refused: malformed request", "refused": True})
    with pytest.raises(SessionError, match="node 0 cannot read its signals: disk I/O error"):
        latest_step({"found": None, "problem": "disk I/O error"})
