"""Gives every event loop and every IP socket to the virtual network."""

from __future__ import annotations

import asyncio
import socket
from typing import Any

import aiohttp
import pytest
import uvloop

from net.transport.loopback import loopback
from net.transport.loopback_probe import delivers_large_datagrams
from tests.support.virtual.event_loop import ProcessLoop
from tests.support.virtual.machine import VirtualMachine
from tests.support.virtual.network import VirtualSocket


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    # Both results are cached for the whole test run, so they must come from the real machine.
    delivers_large_datagrams(loopback())
    real_getaddrinfo = socket.getaddrinfo

    class Socket(socket.socket):
        def __new__(cls, family: int = socket.AF_INET, type: int = socket.SOCK_STREAM, *more: Any, **named: Any) -> Any:
            if machine.scheduler.has_caller() and family in (socket.AF_INET, socket.AF_INET6):
                return VirtualSocket(machine.network, family, type)
            return super().__new__(cls)

    def getaddrinfo(host: str, *arguments: Any, **options: Any) -> Any:
        return real_getaddrinfo(loopback(), *arguments, **options)

    patch.setattr(socket, "socket", Socket)
    patch.setattr(socket, "getaddrinfo", getaddrinfo)
    # If c-ares is installed, aiohttp would resolve names with its real sockets and threads.
    patch.setattr(aiohttp.connector, "DefaultResolver", aiohttp.ThreadedResolver)
    patch.setattr(asyncio.events, "new_event_loop", lambda: ProcessLoop(machine.network))
    patch.setattr(uvloop, "run", asyncio.run)
