"""`tradetui members`: what a change that was left half-way leaves, and how it is brought to its end."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console

import core.commands.swarm.members
from core.commands.swarm.members import remove_node
from core.model.records import Fault
from core.session.settings import load_settings, write_settings
from core.session.store import Session, SessionError, SupervisorStatus
from net.consensus.epoch import Epoch, first_epoch
from net.consensus.membership import Member, Membership
from net.messages import Mode


@pytest.fixture
def session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Session:
    session = Session(tmp_path)
    write_settings(load_settings(), session.settings_file)
    state = SupervisorStatus(4711, 0, "running", True)
    monkeypatch.setattr(Session, "running", lambda self: state)

    @contextlib.asynccontextmanager
    async def attached(*_: object) -> AsyncIterator[SimpleNamespace]:
        yield SimpleNamespace(is_remote=False)

    async def epoch(_: object) -> Epoch:
        return first_epoch(Mode.RAFT, 0, Membership(tuple(Member(k, bytes(32), voter=True) for k in range(4))))

    monkeypatch.setattr(core.commands.swarm.members, "attached", attached)
    monkeypatch.setattr(core.commands.swarm.members, "running_epoch", epoch)
    return session


def test_the_process_of_a_node_that_is_out_already_can_still_be_ended(
    session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    signals: list[tuple[int, int]] = []
    monkeypatch.setattr(os, "kill", lambda pid, number: signals.append((pid, number)))
    session.want_nodes((0, 1, 2, 3, 4))  # a Ctrl-C came between the change and this
    session.set_fault(4, Fault.SILENT)
    session.set_fault(2, Fault.SLOW)
    said = io.StringIO()
    asyncio.run(remove_node(session, 4, Console(file=said)))
    assert session.wanted_nodes() == (0, 1, 2, 3)
    assert signals == [(4711, signal.SIGUSR1)]
    assert session.read_faults() == {2: Fault.SLOW}, "every caption would name a node that is not there"
    assert said.getvalue() == "node 4 is not a member; its process is being stopped\n"
    with pytest.raises(SessionError, match="node 4 is not a member; members are 0, 1, 2, 3"):
        asyncio.run(remove_node(session, 4, Console(file=said)))
