"""A swarm on several hosts without processes: each member has its own folder, a real endpoint and its service."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from core.model.messages import Control, GatewayReport, Telemetry, application, report_message
from core.session.hosts.service import MemberService
from core.session.store import GATEWAY_ID, Session
from net.identity import Identity
from net.messages import Application, Channel, Message
from net.transport.endpoint import Endpoint
from net.transport.settings import TransportSettings
from tests.support.sessions.node_reports import SESSION, report

MEMBERS = ("node-0", "node-1", "node-2", "node-3", "gateway")


def host_of(session: Session, name: str) -> Session:
    """Copy a session as a host has it that holds only the key and the files of `name`."""
    host = session.directory.parent / "hosts" / name / session.directory.name
    own = {name, f"{name}.key", "venue" if name == "gateway" else ""}

    def others(folder: str, names: list[str]) -> list[str]:
        owned = (each for each in names if each.endswith(".key") or each.startswith(("node-", "gateway", "venue")))
        return [each for each in owned if each not in own and Path(folder).name in (host.name, "keys")]

    if not host.exists():
        shutil.copytree(session.directory, host, ignore=others)
    return Session(host)


class ServedMember:
    """A member that reports a made-up status and serves its host's files."""

    def __init__(self, host: Session, name: str, stopped: list[str]) -> None:
        self.entry = next(each for each in host.roster() if each.name == name)
        identity = Identity.load_or_create(host.key_file(name), self.entry.id)
        settings = TransportSettings(monitor_dead_after_s=30.0)
        address = self.entry.address or ("127.0.0.1", 0)
        self.endpoint = Endpoint(identity, host.roster(), address, settings, self._on_message, lambda event: None)
        self.service = MemberService(host.directory, self.endpoint, self._stop)
        self._stopped = stopped
        self.commands: list[Application] = []
        """The requests that were not for the service."""
        self.gateway_report: GatewayReport | None = None
        """What a gateway pushes to each subscriber."""

    def _on_message(self, sender: int, message: Message) -> None:
        assert isinstance(message, Application)
        if message.channel is Channel.CONTROL and not self.service.take(sender, message):
            self.commands.append(message)
            self.endpoint.send(sender, application(Channel.CONTROL, Control.REPLY, {}, request_id=message.request_id))
        elif message.channel is Channel.TELEMETRY and self.entry.id < GATEWAY_ID:
            status = SESSION.snapshot().nodes[self.entry.id]
            body = report(self.entry.id, status=replace(status, replica=replace(status.replica, voters=(0, 1, 2, 3))))
            self.endpoint.send(sender, Application(Channel.TELEMETRY, Telemetry.STATUS, 0, 0, 0, b"", body))
        elif message.channel is Channel.TELEMETRY and self.gateway_report is not None:
            self.endpoint.send(sender, report_message(self.gateway_report))

    def _stop(self) -> None:
        self._stopped.append(self.entry.name)
        self._closing = asyncio.ensure_future(self.close())

    async def close(self) -> None:
        await self.endpoint.delivered(1.0)
        await self.service.close()
        await self.endpoint.close()


@dataclass
class ServedSwarm:
    members: dict[str, ServedMember] = field(default_factory=dict)
    stopped: list[str] = field(default_factory=list)
    """The members that obeyed an order to stop, in that order."""


@contextlib.contextmanager
def served(
    session: Session, monkeypatch: pytest.MonkeyPatch, names: tuple[str, ...] = MEMBERS
) -> Iterator[ServedSwarm]:
    """Run these members in a thread. Every session then counts as spread, although all addresses are loopback."""
    monkeypatch.setattr(Session, "is_spread", lambda self: True)
    monkeypatch.setattr("core.observe.client.link.REACH_S", 4.0 if names == MEMBERS else 1.0)
    swarm, loop = ServedSwarm(), asyncio.new_event_loop()
    for name in names:
        swarm.members[name] = ServedMember(host_of(session, name), name, swarm.stopped)
        loop.run_until_complete(swarm.members[name].endpoint.start())
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield swarm
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        for member in swarm.members.values():
            loop.run_until_complete(member.service.close())
            loop.run_until_complete(member.endpoint.close())
        loop.close()
