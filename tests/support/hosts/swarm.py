"""A swarm with one host for each member, set up and repaired with the commands of docs/guides/hosts.md."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

from core.session.store import Session
from tests.support.hosts.host import CommandError, Host
from tests.support.hosts.market import Exchange
from tests.support.hosts.network import Network

T = TypeVar("T")

NAME = "desk"
PORT = 23100


def write_settings(path: Path, settings: dict[str, object]) -> None:
    """Write a configuration file. These values are spelled alike in JSON and TOML."""
    path.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items()), encoding="utf-8")


def give_credentials(host: Host, exchange: Exchange) -> Path:
    """Store the exchange's API key on a gateway's host, and return the file."""
    path = host.home / "venue-keys.json"
    path.touch(0o600)
    path.write_text(exchange.credentials(), encoding="utf-8")
    return path


def session_of(host: Host) -> Session:
    return Session(host.home / "tradetui" / "sessions" / NAME)


class HostedSwarm:
    """Four nodes, two gateways, the operator's machine and an exchange."""

    def __init__(self, logs: Path, on_exit: Callable[[Host, int], None], exchange: type[Exchange] = Exchange) -> None:
        self._logs, self._on_exit = logs, on_exit
        self.network = Network()
        self.exchange = exchange(self.network, logs)
        self.operator = Host(self.network, "operator", logs)
        self.roles: dict[Host, str] = {}
        """The hosts that run a member, in the order in which they joined."""
        self.names: dict[Host, str] = {}
        """Each host's member, once it is admitted."""

    def hosts(self, role: str) -> list[Host]:
        return [host for host, each in self.roles.items() if each == role]

    def new_host(self) -> Host:
        host = Host(self.network, f"host{len(self.network.addresses) - 1}", self._logs)
        self.exchange.connect(host)
        return host

    async def found(self, settings: dict[str, object], *more_roles: str) -> None:
        """Create the swarm, with a further host for each of `more_roles`, and start its processes."""
        await self.exchange.start()
        write_settings(self.operator.home / "swarm.toml", self.exchange.settings(self.operator.home) | settings)
        self.exchange.connect(self.operator)
        keys = give_credentials(self.operator, self.exchange)
        await self.operator.tradetui("init", NAME, "--config", "swarm.toml", "--venue-keys", keys)
        self.roles = {self.new_host(): role for role in (*["node"] * 4, *["gateway"] * 2, *more_roles)}
        invitation = await self.operator.tradetui("invite")
        for host, role in self.roles.items():
            await self._admit(host, role, await self._join(host, role, invitation))
        invitation = await self.operator.tradetui("invite", "--found")
        for host in self.roles:
            await host.tradetui("join", "-", given=invitation)
        for host, role in self.roles.items():
            host.start(role, on_exit=self._on_exit)

    async def replace(self, old: Host, new: Host) -> None:
        """Let `new` join in place of `old`, which may be the same host after `destroy`. Retries until it succeeds."""
        role, name = self.roles[old], self.names[old]
        request = await _retried(lambda: self._rejoin(new, role))
        new.start(role, on_exit=self._on_exit)
        await _retried(lambda: self._admit(new, role, request, "--replace", name))
        if new is not old:
            self.roles[new] = self.roles.pop(old)
            await old.destroy()

    async def _rejoin(self, host: Host, role: str) -> bytes:
        shutil.rmtree(host.home / "tradetui", ignore_errors=True)
        return await self._join(host, role, await self.operator.tradetui("invite"))

    async def _join(self, host: Host, role: str, invitation: bytes) -> bytes:
        flags: list[object] = ["--role", role]
        if role != "recorder":
            flags += ["--address", f"{host.address}:{PORT}"]
        if role == "node":
            flags += ["--project", self.operator.home]
        if role == "gateway":
            flags += ["--venue-keys", give_credentials(host, self.exchange)]
        return await host.tradetui("join", "-", *flags, given=invitation)

    async def _admit(self, host: Host, role: str, request: bytes, *flags: str) -> None:
        output = await self.operator.tradetui("admit", "-", "--role", role, *flags, given=request)
        self.names[host] = re.findall(r"^admitted ([\w-]+)", output.decode(), re.MULTILINE)[-1]

    def gather(self, folder: Path) -> Session:
        """Copy the operator's session and every member's state into one session, as docs/guides/hosts.md describes."""
        shutil.copytree(session_of(self.operator).directory, folder)
        for host in self.roles:
            shutil.copytree(session_of(host).directory / self.names[host], folder / self.names[host])
        return Session(folder)


async def _retried(attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat a command as an operator would: it fails while there is no quorum, or no room on the disk."""
    while True:
        try:
            return await attempt()
        except (CommandError, OSError):
            await asyncio.sleep(2)
