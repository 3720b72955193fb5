"""The faults and operator actions of a simulation. Each fault ends by itself, or when `heal` is called."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from core.lab.simulation.disks import Disks, damage
from core.lab.simulation.exchange import PRICE, QUOTE, SYMBOLS
from core.lab.simulation.gateway import SimulatedGateway
from core.lab.simulation.log import OrderedLog
from core.lab.simulation.network import DEAD_AFTER_S, Port
from core.lab.simulation.node import SimulatedNode
from core.lab.simulation.peers import LIES, Peers
from core.lab.simulation.scheduler import Process
from core.lab.simulation.world import LIMIT_LOTS, NODES, Key, World
from core.model.control_requests import ChangeTrading
from core.model.messages import unpack
from core.model.state.entries import encode_appointment, encode_limits_change, encode_trading_change
from core.model.state.signed_changes import (
    TradingState,
    encode_change,
    sign_cancel_stops,
    sign_flatten,
    sign_limits,
    sign_trading,
)
from core.observe.client.gateways import confirms
from core.session.store import GATEWAY_ID, OPERATOR_ID
from net.messages import Application, Channel

DURATIONS_S: Final = (0.2, 1.0, 2.5, 5.0, 12.0, 35.0)
"""Fault durations, chosen to fall on both sides of the gateway's timeouts: link, failover, response and deadline."""
CLOCK_ERRORS_S: Final = (0.4, 0.9, 3.0, 20.0, 3_600.0)


class Faults:
    """Starts the gateways, as their supervisors would, and injects faults into them and into the nodes."""

    def __init__(self, world: World, log: OrderedLog, nodes: list[SimulatedNode], disks: Disks, peers: Peers) -> None:
        self._world, self._log, self._nodes, self._disks, self._chance = world, log, nodes, disks, world.chance
        self._peers = peers
        self.started: list[SimulatedGateway] = []
        self._hosts: dict[int, SimulatedGateway] = {}
        """The latest process of each gateway, by gateway id. Duplicates started as a fault are not included."""
        self._backups: dict[int, Path] = {}
        self._repairs: list[Callable[[], None]] = []
        self.has_owner = False
        """Whether the account's owner acts by hand. Halts are then more frequent, because owners act during them."""
        self._has_damaged = False
        self._signed_ns = self._resumed_ns = 0
        for gateway_id in range(GATEWAY_ID, GATEWAY_ID + world.settings.gateways):
            self._hosts[gateway_id] = self._start(gateway_id, disks.empty())

    def inject(self) -> None:
        """Inject a random fault."""
        faults = [self._crash, self._freeze, self._freeze, self._cut_from_nodes, self._cut_from_exchange]
        faults += [self._slow_link, self._wrong_clock, self._new_leader, self._lagging_node, self._slow_consensus]
        faults += [self._kill_switch, self._change_limit]
        faults += [self._kill_switch] * 4 * self.has_owner
        faults += [self._lose_journal, self._restore_journal, self._damage_journal, self._duplicate] * 2
        faults += [self._overtake_entries, self._damage_journal]
        self._chance.choice(faults)()

    def put_leader_ahead(self) -> None:
        """Set the leader's clock an hour ahead for a while; its deadlines could then block instruments for an hour."""
        self._set_clock(self._nodes[self._log.leader].process, CLOCK_ERRORS_S[-1])

    def strike_opinions(self) -> None:
        """At random, delay the peers' opinions, make the leader falsify them until it is replaced, or do nothing."""
        draw, leader = self._chance.random(), self._nodes[self._log.leader]
        if draw < 0.3:
            leader.lie = self._chance.choice(LIES)
            self._world.fault("lying leaders", f"node {self._log.leader} {leader.lie}")

            def repair() -> None:
                leader.lie = ""
                self._new_leader()

            self._for_a_while(repair, 2.5)
        elif draw < 0.7:
            self._peers.delay_s = self._chance.choice((0.05, 0.5))
            self._world.fault("slow opinions", f"{self._peers.delay_s} s")
            self._for_a_while(partial(setattr, self._peers, "delay_s", 0.0), 1.0)

    def depose_proposer(self) -> None:
        """With probability 0.7, replace the leader between a commit and the arrival of the peers' opinions.
        A node that vetoed is then often frozen too, or made to forget its opinions."""
        if self._chance.random() < 0.3:
            return
        leader = self._nodes[self._log.leader]
        self._world.fault("leaders lost between commit and opinions", f"node {self._log.leader}")
        if self._chance.random() < 0.5:
            self._suspend(leader.process, leader.port)
        self._new_leader()
        draw, peer = self._chance.random(), self._nodes[self._chance.choice(self._peers.vetoers)]
        if draw < 0.4:
            self._world.fault("forgotten opinions", peer.process.name)
            peer.opinions.forget()
        elif draw < 0.8 and peer is not self._nodes[self._log.leader]:
            self._world.fault("frozen nodes", peer.process.name)
            self._suspend(peer.process, peer.port)

    def repeat_appointment(self) -> None:
        """Make the leader propose a gateway's old, already used candidacy, as a faulty leader could."""
        if self._log.appointments:
            candidacy = self._chance.choice(self._log.appointments)
            self._world.fault("repeated appointments", f"of gateway {candidacy.gateway}")
            self._submit(encode_appointment(candidacy))

    def act_by_hand(self) -> None:
        """Deposit, withdraw or trade at the exchange, as the account's owner may at any time."""
        world, chance = self._world, self._world.market_chance
        symbol, lots, draw = chance.choice(SYMBOLS), chance.choice((-3, -2, -1, 1, 2, 3)), chance.random()
        if draw < 0.4:
            world.fault("trades by hand", f"{lots:+} of {symbol}")
            world.exchange.trade_by_hand(symbol, lots)
        else:
            asset, amount = (QUOTE, 1_000 * lots) if draw < 0.7 else (symbol[:3], lots)
            world.fault("deposits" if lots > 0 else "withdrawals", f"{amount:+} {asset}")
            world.exchange.deposits[asset] += amount
        world.judge.moved(symbol, 0 if 0.4 <= draw < 0.7 else lots)
        world.counts["actions by hand during a halt"] += self._log.state.trading is TradingState.HALTED
        world.counts["actions by hand without a gateway"] += self._hosts[
            self._log.state.generations.current.gateway
        ].is_dead

    def back_up(self) -> None:
        gateway = self._hosts[self._log.state.generations.current.gateway]
        self._backups[gateway.port.id] = self._disks.copy(gateway.folder)

    def heal(self) -> None:
        """End every fault now."""
        while self._repairs:
            self._repairs.pop(0)()

    def is_halt_on_disk(self) -> bool:
        """Return whether some gateway has confirmed a trading halt and has not lost its disk since."""
        return any(gateway.has_confirmed_halt for gateway in self._hosts.values())

    def is_gateway_down(self) -> bool:
        """Return whether the appointed gateway is dead or frozen."""
        return self._hosts[self._log.state.generations.current.gateway].held is not None

    def flatten(self) -> None:
        """Close every position, as `tradetui flatten` does."""
        self._world.fault("flattens", "of all positions")
        instruments = tuple(range(len(SYMBOLS)))
        change = sign_flatten(instruments, "flatten", self._next_date_ns(), OPERATOR_ID, Key(OPERATOR_ID).sign)
        self._submit(encode_trading_change(change))

    def resume(self) -> None:
        """End a halt, as `tradetui resume` does."""
        for gateway in self.started:
            gateway.has_confirmed_halt = False
        self._resumed_ns = self._next_date_ns()
        change = sign_trading(TradingState.ACTIVE, self._resumed_ns, OPERATOR_ID, "resume", Key(OPERATOR_ID).sign)
        self._submit(encode_trading_change(change))

    def _for_a_while(self, repair: Callable[[], object], duration_s: float | None = None) -> None:
        def once() -> None:
            repair()
            self._world.network.refresh()

        def when_due() -> None:
            if once in self._repairs:
                self._repairs.remove(once)
                once()

        self._repairs.append(once)
        self._world.scheduler.world.after(duration_s or self._chance.choice(DURATIONS_S), when_due)
        self._world.network.refresh()

    def _victim(self) -> SimulatedGateway:
        """Return the gateway to inject a fault into: usually the appointed one, sometimes a random one."""
        active = self._hosts[self._log.state.generations.current.gateway]
        return active if self._chance.random() < 0.85 else self._chance.choice(list(self._hosts.values()))

    # Processes and disks

    def _start(self, gateway_id: int, folder: Path) -> SimulatedGateway:
        gateway = SimulatedGateway(self._world, gateway_id, folder)
        gateway.on_error = partial(self._on_exit, gateway)
        self.started.append(gateway)
        return gateway

    def _on_exit(self, gateway: SimulatedGateway, error: BaseException) -> None:
        """Restart a process that a damaged journal has ended. Any other exception is a bug."""
        if not (self._has_damaged and isinstance(error, SystemExit)):
            raise error
        self._world.counts["exits after damage"] += 1
        if gateway is self._hosts[gateway.port.id]:
            self._restart(gateway, self._disks.copy, duration_s=1.0)
        elif not gateway.is_dead:
            gateway.kill()

    def _restart(
        self,
        old: SimulatedGateway,
        disk: Callable[[Path], Path],
        *,
        is_intact: bool = True,
        duration_s: float | None = None,
    ) -> None:
        """Kill a gateway and start it again later. `disk` makes the new folder from the old one."""

        def start() -> None:
            new = self._hosts[old.port.id] = self._start(old.port.id, disk(old.folder))
            new.has_confirmed_halt = old.has_confirmed_halt and is_intact

        if not old.is_dead:
            old.kill()
            self._for_a_while(start, duration_s or self._chance.choice(DURATIONS_S[:4]))

    def _running_victim(self, fault: str) -> SimulatedGateway | None:
        gateway = self._victim()
        if gateway.is_dead:
            return None
        self._world.fault(fault, gateway.name)
        return gateway

    def _crash(self, duration_s: float | None = None) -> None:
        if self._world.disk_chance.random() < 0.5:
            self._cut_power(duration_s)
        elif gateway := self._running_victim("gateway crashes"):
            self._restart(gateway, self._disks.copy, duration_s=duration_s)

    def _cut_power(self, duration_s: float | None = None) -> None:
        """Kill a gateway, and lose one or more of the last writes to its journal if they are not synced yet."""
        if (gateway := self._running_victim("power cuts")) is None:
            return
        disk: Callable[[Path], Path] = self._disks.copy
        if gateway.before_unsynced:
            self._world.fault("lost last writes", gateway.name)
            disk = partial(self._disks.copy_with, self._world.disk_chance.choice(gateway.before_unsynced))
        self._restart(gateway, disk, duration_s=duration_s)

    def _lose_journal(self) -> None:
        if gateway := self._running_victim("lost journals"):
            self._restart(gateway, lambda folder: self._disks.empty(), is_intact=False)

    def _restore_journal(self) -> None:
        gateway = self._victim()
        if not gateway.is_dead and (backup := self._backups.get(gateway.port.id)) is not None:
            self._world.fault("restored journals", gateway.name)
            self._restart(gateway, lambda folder: self._disks.copy(backup), is_intact=False)

    def _damage_journal(self) -> None:
        def damaged(folder: Path) -> Path:
            copy = self._disks.copy(folder)
            if how := damage(copy, self._chance):
                self._has_damaged = True
                self._world.fault("damaged journals", how)
            return copy

        if gateway := self._running_victim("gateway crashes"):
            self._restart(gateway, damaged)

    def _duplicate(self) -> None:
        """Start a second process with a gateway's key and a copy of its disk, and split the nodes between the two."""
        if (original := self._running_victim("duplicate gateways")) is None:
            return
        twin = self._start(original.port.id, self._disks.copy(original.folder))
        moved = set(self._chance.sample(NODES, self._chance.randint(1, len(NODES))))
        original.port.unreachable, twin.port.unreachable = moved, set(NODES) - moved

        def repair() -> None:
            original.port.unreachable = set()
            if not twin.is_dead:
                twin.kill()

        self._for_a_while(repair, self._chance.choice(DURATIONS_S[2:]))

    def _freeze(self) -> None:
        if gateway := self._running_victim("frozen gateways"):
            self._suspend(gateway, gateway.port, lambda: gateway.is_dead)

    def _suspend(self, process: Process, port: Port, is_dead: Callable[[], bool] = lambda: False) -> None:
        def drop_links() -> None:
            if process.held is not None:
                port.is_up = False
                self._world.network.refresh()

        def repair() -> None:
            if not is_dead():
                process.thaw()
                port.is_up = True

        process.freeze()
        self._world.scheduler.world.after(DEAD_AFTER_S, drop_links)
        self._for_a_while(repair)

    # Links and clocks

    def _cut_from_nodes(self) -> None:
        if gateway := self._running_victim("gateways cut off from nodes"):
            gateway.port.unreachable = set(self._chance.sample(NODES, self._chance.randint(1, len(NODES))))
            self._for_a_while(partial(setattr, gateway.port, "unreachable", set()))

    def _cut_from_exchange(self) -> None:
        if gateway := self._running_victim("gateways cut off from the exchange"):
            gateway.route.cut()
            self._for_a_while(lambda: setattr(gateway.route, "is_cut", gateway.is_dead))

    def _slow_link(self) -> None:
        if gateway := self._running_victim("slow links"):
            gateway.port.delay_s = self._chance.choice((0.3, 1.5, 8.0))
            self._for_a_while(partial(setattr, gateway.port, "delay_s", 0.0))

    def _wrong_clock(self) -> None:
        process = self._chance.choice((self._victim(), self._nodes[self._log.leader].process))
        self._set_clock(process, self._chance.choice((-1, 1)) * self._chance.choice(CLOCK_ERRORS_S))

    def _set_clock(self, process: Process, error_s: float) -> None:
        process.clock_error_s = error_s
        self._world.fault("wrong clocks", f"{process.name} by {process.clock_error_s:+} s")
        self._for_a_while(partial(setattr, process, "clock_error_s", 0.0))

    # Nodes

    def _new_leader(self) -> None:
        leader = self._chance.choice([node for node in NODES if node != self._log.leader])
        self._world.fault("changes of leader", f"node {leader}")
        self._log.elect(leader)

    def _lagging_node(self) -> None:
        node = self._chance.choice((self._log.leader, self._chance.choice(NODES)))
        self._world.fault("frozen nodes", f"node {node}")
        self._suspend(self._nodes[node].process, self._nodes[node].port)
        if node == self._log.leader:
            self._new_leader()

    def _slow_consensus(self) -> None:
        self._log.delay_s = self._chance.choice((0.5, 2.0, 6.0))
        self._world.fault("slow commits", f"{self._log.delay_s} s")
        self._for_a_while(partial(setattr, self._log, "delay_s", 0.0))

    def _overtake_entries(self) -> None:
        """Make a gateway's new appointment commit ahead of entries that were proposed earlier.
        The entries are held back while the gateway loses its journal, which forces the new appointment."""
        self._world.fault("overtaken entries", "until the next appointment")
        self._log.hold()
        self._for_a_while(self._log.release, 12.0)
        self._then(1.5, self._lose_journal)

    def _then(self, delay_s: float, fault: Callable[[], None]) -> None:
        timer = self._world.scheduler.world.after(delay_s, fault)
        self._repairs.append(timer.cancel)

    # The operator

    def _next_date_ns(self) -> int:
        """Return a timestamp later than that of every known operator change, as a monitor would choose."""
        self._signed_ns = max(self._world.scheduler.time_ns(), self._signed_ns + 1, self._log.state.signed_ns + 1)
        return self._signed_ns

    def _submit(self, payload: bytes) -> None:
        leader = self._nodes[self._log.leader]
        leader.process.after(0.002, leader.submit, payload)

    def _change_limit(self) -> None:
        lots = self._chance.choice((LIMIT_LOTS // 2, LIMIT_LOTS + 2))
        self._world.fault("changes of limits", f"{lots} lots")
        limits = replace(self._log.state.limits, position_notional_max=lots * PRICE)
        self._submit(
            encode_limits_change(sign_limits(limits, self._next_date_ns(), OPERATOR_ID, Key(OPERATOR_ID).sign))
        )

    def _kill_switch(self) -> None:
        self.halt()

    def halt(self, *, cancels_stops: bool = False) -> int:
        """Send a halt to every gateway and sometimes to the leader, and return its timestamp.
        Often the active gateway fails next."""
        pressed_ns = self._next_date_ns()
        change = sign_trading(TradingState.HALTED, pressed_ns, OPERATOR_ID, "kill", Key(OPERATOR_ID).sign)
        if cancels_stops:
            change = sign_cancel_stops("kill --cancel-stops", pressed_ns, OPERATOR_ID, Key(OPERATOR_ID).sign)
        reaches_leader = self._chance.random() < 0.5
        self._world.fault("kill switches", "to gateways and leader" if reaches_leader else "to the gateways only")
        if reaches_leader:
            self._submit(encode_trading_change(change))

        def on_reply(gateway: SimulatedGateway, reply: Application) -> None:
            if reply.channel is Channel.CONTROL and pressed_ns > self._resumed_ns:
                gateway.has_confirmed_halt |= confirms(unpack(reply.body), TradingState.HALTED)
                gateway.may_place_stops = not cancels_stops

        request = ChangeTrading(encode_change(change)).message()
        for gateway in self._hosts.values():
            if gateway.port.is_up:
                gateway.port.on_other = partial(on_reply, gateway)
                gateway.after(0.002, gateway.port.on_message, OPERATOR_ID, request)
        if self._chance.random() < 0.6:
            # Long enough for a failover.
            self._then(0.003, partial(self._crash, 20.0 if len(self._hosts) > 1 else None))
        return pressed_ns
