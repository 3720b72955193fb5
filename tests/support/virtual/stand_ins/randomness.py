"""Derives keys, nonces, ports and election timeouts from the machine's seed, and fixes the order of sets."""

from __future__ import annotations

import os
import random
import sys
from collections import deque
from typing import Any

import pytest

from core.exchanges.local.binance.rest import HttpConnection
from core.exchanges.protocols.websocket import WebSocketConnection
from net.transport.link import Link
from tests.support.processes import joined_hosts
from tests.support.virtual.machine import VirtualMachine

_INTERMEDIARIES = (__name__, "random", "secrets")
_KEPT_IN_SETS = (Link, WebSocketConnection, HttpConnection)
"""The product iterates over sets of these classes, whose usual hash is an address in memory."""


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    real_urandom = os.urandom
    real_seed = random.Random.seed
    # Each module draws from its own generator, so a library that draws only at its first use disturbs no other.
    generators: dict[str, random.Random] = {}

    def urandom(count: int) -> bytes:
        if not machine.scheduler.has_caller():
            return real_urandom(count)
        module = _calling_module()
        if module not in generators:
            generators[module] = random.Random(f"{machine.seed} {module}")
        return generators[module].randbytes(count)

    def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
        real_seed(generator, urandom(16) if a is None else a, version)

    patch.setattr(os, "urandom", urandom)
    patch.setattr(random, "_urandom", urandom)
    patch.setattr(random.Random, "seed", seed)
    state = random.getstate()
    machine.test.at_exit(lambda: random.setstate(state))
    random.seed(machine.seed)
    # Ports appear in signed rosters, so they must not depend on the pytest-xdist worker or on earlier tests.
    patch.setattr("core.session.store.creation._SESSION_PORTS", range(20_000, 21_000))
    patch.setattr(joined_hosts, "_recent_ports", deque(maxlen=joined_hosts._recent_ports.maxlen))
    serial_numbers: dict[int, tuple[int, object]] = {}

    def serial_number(instance: object) -> int:
        # The instance is kept, so that no other one gets its address.
        return serial_numbers.setdefault(id(instance), (len(serial_numbers), instance))[0]

    for kind in _KEPT_IN_SETS:
        patch.setattr(kind, "__hash__", serial_number)


def _calling_module() -> str:
    frame = sys._getframe()
    while frame.f_back is not None and frame.f_globals.get("__name__") in _INTERMEDIARIES:
        frame = frame.f_back
    return frame.f_globals.get("__name__", "")
