"""Applies scheduled faults to a running swarm, repairs it as its operator would, and tracks whether it could trade."""

from __future__ import annotations

import asyncio
import contextlib
import random
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import replace

from core.model.records import Fault as Lie
from core.model.toggles import Consensus
from core.observe.client.client import SwarmClient
from core.session.store import SessionError
from tests.support.chaos.judge import can_trade
from tests.support.chaos.schedule import EXCHANGE, GATEWAYS, NODES, Fault, Kind
from tests.support.hosts.host import EXIT_DAMAGED, RESTART_S, CommandError, Host
from tests.support.hosts.swarm import HostedSwarm, session_of
from tests.support.waiting import NO_TIMEOUT, until

EXCUSED_S = 5.0
"""A process may still end for this long after its disk has room again."""
DAMAGE_NOTICED_S = 4.0
"""How long a restarted process gets to report a flipped bit, before another disk may be harmed."""
HALT_REASON = "scheduled"


@contextlib.contextmanager
def _counted(counter: Counter, keys: Iterable[object]) -> Iterator[None]:
    """Hold `keys` in `counter`. Faults overlap, so a set would not do."""
    held = Counter(keys)
    counter += held
    try:
        yield
    finally:
        counter -= held


class Faults:
    """The faults of one run. Only one disk is lost or damaged at a time: two would end the quorum for good."""

    def __init__(self, swarm: HostedSwarm, monitor: SwarmClient, note: Callable[[str], None]) -> None:
        self._swarm, self._monitor, self._note = swarm, monitor, note
        self.applied = Counter[str]()
        self.halts = Counter[str]()
        """Deliberate halts, by reason."""
        self.crashes: list[str] = []
        """Exits that no fault explains."""
        self.damaged: list[str] = []
        """The members in whose files a bit was flipped."""
        self._unfit = Counter[str]()
        self._frozen = Counter[Host]()
        self._cuts = Counter[tuple[str, str]]()
        self._clocks = Counter[Host]()
        self._excused = Counter[Host]()
        self._flipped: set[Host] = set()
        self._successors: dict[Host, Host] = {}
        """The hosts that the operator has yet to replace. One that lost its disk is its own successor."""
        self._disk_turn, self._mode_turn, self._halt_turn = asyncio.Lock(), asyncio.Lock(), asyncio.Lock()
        self.is_over = False
        """Once set, faults that still wait for their turn are skipped."""

    @property
    def is_repaired(self) -> bool:
        return not self._successors

    def could_trade(self) -> bool:
        """Return whether the swarm is not halted, and a quorum, a gateway and the exchange can reach each other."""
        if self._halt_turn.locked() or self._monitor.snapshot().trading == "halted":
            return False
        members = {"node": [], "gateway": []}
        unfit = {*self._unfit, "erased"}
        for host, role in self._swarm.roles.items():
            successor = self._successors.get(host)
            members[role].append("erased" if successor is host else host.name)
            if role == "node" and successor is not None and successor.process is not None:
                members[role].append(successor.name)  # it may be a voter already
            unfit.update([] if host.is_ready() else [host.name])
        return can_trade(members["node"], members["gateway"], unfit, self._cuts)

    def on_exit(self, host: Host, code: int) -> None:
        """Take note of a service's end."""
        self._note(f"{host} ended with code {code}")
        is_expected = code == -signal.SIGKILL or host in self._successors
        if not is_expected and not (host in self._flipped if code == EXIT_DAMAGED else self._excused[host]):
            self.crashes.append(f"the process on {host} ended with code {code}")
        if code == EXIT_DAMAGED and host in self._swarm.roles:
            self._successors.setdefault(host, host)

    async def replace_hosts(self) -> None:
        """Play the operator who replaces members."""
        while True:
            await until(lambda: self._successors, NO_TIMEOUT)
            old, new = next(iter(self._successors.items()))
            if new is old:
                await old.destroy()
                self._flipped.discard(old)
            name = self._swarm.names[old]
            await self._swarm.replace(old, new)
            del self._successors[old]
            self._note(f"{self._swarm.names[new]} on {new} has replaced {name}")

    async def resume_after_halts(self) -> None:
        """Play the operator who resumes trading after the product has halted it."""
        while True:
            await until(
                lambda: self._monitor.snapshot().trading == "halted" and not self._halt_turn.locked(), NO_TIMEOUT
            )
            async with self._halt_turn:
                self.halts[self._monitor.snapshot().trading_reason] += 1
                await self._resume()

    async def _resume(self) -> None:
        while True:
            await until(lambda: self._monitor.snapshot().leader is not None, NO_TIMEOUT)
            with contextlib.suppress(CommandError):
                await self._swarm.operator.tradetui("resume")
            await asyncio.sleep(1.5)  # until the monitor's next news
            if self._monitor.snapshot().trading == "active":
                return

    async def apply(self, fault: Fault) -> None:
        """Apply a fault, and return when it has ended."""
        if fault.kind in (Kind.LOST_DISK, Kind.FLIPPED_BIT, Kind.MEMBER_CHANGE):
            async with self._disk_turn:
                await until(lambda: self.is_repaired or self.is_over, NO_TIMEOUT)
                await self._apply_now(fault)
        elif fault.kind is Kind.LIAR or fault.detail == "m":
            async with self._mode_turn:
                await self._apply_now(fault)
        elif fault.kind is Kind.HALT:
            async with self._halt_turn:
                await self._apply_now(fault)
        else:
            await self._apply_now(fault)

    def _cast(self) -> dict[str, Host]:
        """Return the host that has each of the schedule's roles at this moment."""
        snapshot, names = self._monitor.snapshot(), self._swarm.names
        first = {f"node-{snapshot.leader}", *(each.name for each in snapshot.gateways if each.state == "active")}
        nodes, gateways = (
            sorted(self._swarm.hosts(role), key=lambda host: names[host] not in first) for role in ("node", "gateway")
        )
        return dict(zip((*NODES, *GATEWAYS, EXCHANGE), (*nodes, *gateways, self._swarm.exchange.host), strict=True))

    async def _apply_now(self, fault: Fault) -> None:
        if self.is_over:
            return
        cast = self._cast()
        host = cast[fault.target or EXCHANGE]
        links = tuple((cast[a].name, cast[b].name) for a, b in fault.links)
        shown = replace(fault, target=fault.target and f"{fault.target} on {host}", links=links)
        self._note(f"FAULT {shown}")
        self.applied[fault.kind] += 1
        with contextlib.ExitStack() as stack:
            if fault.kind in (Kind.FREEZE, Kind.FULL_DISK, Kind.CLOCK_JUMP, Kind.OUTAGE, Kind.LIAR):
                stack.enter_context(_counted(self._unfit, [host.name]))
            match fault.kind, fault.detail:
                case Kind.KILL, _:
                    host.signal(signal.SIGKILL)
                case Kind.LOST_DISK, _:
                    self._successors[host] = host
                case Kind.MEMBER_CHANGE, _:
                    self._successors[host] = self._swarm.new_host()
                case Kind.FLIPPED_BIT, int(seed):
                    await self._flip(host, seed)
                case Kind.LIAR, str(lie):
                    await self._lie(host, Lie(lie), fault.length_s)
                case Kind.TOGGLE, "m":
                    await self._switch_mode(fault.length_s)
                case Kind.TOGGLE, str(key):
                    self._note(await self._monitor.press(key))
                case Kind.HALT, _:
                    await self._halt(fault.length_s)
                case _:
                    self._begin(fault, host, links, stack)
                    await asyncio.sleep(fault.length_s)
        self._note(f"ended: {shown}")

    def _begin(self, fault: Fault, host: Host, links: tuple[tuple[str, str], ...], stack: contextlib.ExitStack) -> None:
        """Begin a fault that lasts until `stack` is closed."""
        network = self._swarm.network
        match fault.kind, fault.detail:
            case (Kind.FREEZE, _) | (Kind.OUTAGE, "frozen"):
                host.signal(signal.SIGSTOP)
                stack.callback(lambda: host in self._frozen or host.signal(signal.SIGCONT))
                stack.enter_context(_counted(self._frozen, [host]))
            case Kind.OUTAGE, "refusing":
                stack.enter_context(network.refusing(host.name))
            case Kind.OUTAGE, _:
                stack.enter_context(network.dropping((other, host.name) for other in network.addresses))
            case Kind.PARTITION | Kind.ONE_WAY, _:
                stack.enter_context(_counted(self._cuts, links))
                stack.enter_context(network.dropping(links))
            case Kind.PACKET_LOSS, int(percent):
                stack.enter_context(network.dropping(links, percent))
            case Kind.FULL_DISK, _:
                self._excused[host] += 1
                stack.callback(asyncio.get_running_loop().call_later, EXCUSED_S, self._excused.subtract, [host])
                stack.enter_context(host.full_disk())
            case Kind.CLOCK_JUMP, int(offset_s):
                self._move_clock(host, offset_s)
                stack.callback(self._move_clock, host, -offset_s)

    def _move_clock(self, host: Host, offset_s: int) -> None:
        self._clocks[host] += offset_s
        host.set_clock(self._clocks[host])

    async def _flip(self, host: Host, seed: int) -> None:
        """Flip one bit of a member's stored state, and kill the member so that it reads its files again."""
        host.signal(signal.SIGKILL)
        await until(lambda: host.process is None, NO_TIMEOUT)
        folder = session_of(host).directory / self._swarm.names[host]
        source = random.Random(seed)
        # A node's log or a gateway's journal gets half of the flips; the rest go by size.
        files = [path for path in sorted(folder.rglob("*")) if path.is_file() and path.read_bytes().strip(b"\0")]
        main = [path for path in files if path.parent == folder and path.name.startswith(("log", "orders."))]
        if files:
            chosen = source.choice([files, main or files])
            (path,) = source.choices(chosen, [len(each.read_bytes().rstrip(b"\0")) for each in chosen])
            used = path.read_bytes().rstrip(b"\0")  # a log ends in unused space
            offset = source.randrange(len(used))
            with path.open("r+b") as file:
                file.seek(offset)
                file.write(bytes([used[offset] ^ 1 << source.randrange(8)]))
            self._note(f"flipped a bit of byte {offset} of {len(used)} in {path.relative_to(folder.parent)}")
            self.damaged.append(self._swarm.names[host])
        self._flipped.add(host)
        await asyncio.sleep(RESTART_S + DAMAGE_NOTICED_S)

    async def _lie(self, host: Host, lie: Lie, length_s: float) -> None:
        name, process = self._swarm.names[host], host.process
        node = int(name.removeprefix("node-"))

        def is_gone() -> bool:
            # A successor on the same host runs for some seconds before its admission changes the host's name.
            return host.process is not process or self._swarm.names[host] != name

        with contextlib.suppress(SessionError):
            self._note(await self._monitor.set_fault(node, lie))
        await asyncio.sleep(length_s)
        await _insist(lambda: self._monitor.set_fault(node, Lie.NONE), is_gone)

    async def _switch_mode(self, length_s: float) -> None:
        """Run under the other consensus mode for a while. No node lies meanwhile."""
        usual = self._monitor.snapshot().toggles.consensus
        await self._set_mode(Consensus.AUTO if usual is Consensus.BFT else Consensus.BFT)
        await asyncio.sleep(length_s)
        await self._set_mode(usual)

    async def _set_mode(self, mode: Consensus) -> None:
        async def attempt() -> None:
            self._note(await self._monitor.set_toggles(replace(self._monitor.snapshot().toggles, consensus=mode)))

        await _insist(attempt, lambda: self._monitor.snapshot().toggles.consensus is mode)

    async def _halt(self, length_s: float) -> None:
        with contextlib.suppress(CommandError):
            await self._swarm.operator.tradetui("kill", "--reason", HALT_REASON)
        self.halts[HALT_REASON] += 1
        await asyncio.sleep(length_s)
        await self._resume()


async def _insist(attempt: Callable[[], Awaitable[object]], is_done: Callable[[], bool]) -> None:
    """Repeat a request until `is_done`, or until it returns a result."""
    while not is_done():
        with contextlib.suppress(SessionError):
            if await attempt() is not None:
                return
        await asyncio.sleep(1.5)
