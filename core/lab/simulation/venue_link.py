"""A gateway's connection to the simulated exchange. It loses orders, and may deliver them even after it has closed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

import msgspec

from core.exchanges.protocols.websocket import ConnectionHandler, WebSocketConnection
from core.lab.simulation.exchange import Json
from core.lab.simulation.scheduler import Process
from core.lab.simulation.world import World


class VenueRoute:
    """The network path from one gateway process to the simulated exchange, which a fault can cut."""

    def __init__(self, world: World, process: Process, on_order: Callable[[str], None]) -> None:
        """`on_order` receives the client order id of each order that the process writes to its socket."""
        self.world, self.process, self.on_order = world, process, on_order
        self.is_cut = False
        self.sockets: list[VenueSocket] = []

    def cut(self) -> None:
        """Break the open connections, and refuse new ones until `is_cut` is cleared."""
        self.is_cut = True
        for socket in list(self.sockets):
            socket.abort("connection reset")


class VenueSocket:
    """A gateway's connection to the simulated exchange; stands in for `WebSocketConnection`."""

    refusal = None

    def __init__(self, route: VenueRoute, handler: ConnectionHandler) -> None:
        self.is_open = False
        self._route, self._world, self._handler = route, route.world, handler
        self._connection = cast(WebSocketConnection, self)
        self._arrival_s = 0.0

    @property
    def last_heard_s(self) -> float:
        """The time of the last message from the exchange: always now, as if every ping were answered."""
        return self._world.scheduler.now_s

    async def connect(self) -> None:
        connected = self._route.process.create_future()
        self._route.process.after(0.01, lambda: None if connected.done() else connected.set_result(None))
        await connected
        if self._route.is_cut:
            raise ConnectionRefusedError("the exchange is unreachable")
        self.is_open = True
        self._route.sockets.append(self)
        self._world.exchange.streams.append(self._push)
        self._handler.opened(self._connection)

    def send(self, data: bytes) -> None:
        if not self.is_open:
            return
        world, request = self._world, msgspec.json.decode(data)
        delay_s, respond = 0.002, self._push
        method = request["method"]
        if method == "order.place":
            self._route.on_order(request["params"]["newClientOrderId"])
        # Only a live market has resting orders, on which a cancel has any effect.
        if method == "order.place" or (method == "order.cancel" and world.spec.is_live):
            params = request["params"]
            world.on_sent(method, params)
            name = params["newClientOrderId"] if method == "order.place" else f"cancel of {params['origClientOrderId']}"
            luck = world.chance.random()
            if luck < 0.1 * world.exchange.trouble:
                world.fault("lost requests", name)
                return
            if luck < 0.5 * world.exchange.trouble:
                delay_s = world.chance.choice((0.5, 1.9, 1.9, 6.0, 30.0))
                world.fault("delayed requests", f"{name} by {delay_s} s")
            world.exchange.busy_until_s = max(world.exchange.busy_until_s, world.scheduler.now_s + delay_s)
        world.scheduler.world.after(
            delay_s, world.exchange.handle, request, lambda response: respond({"id": request["id"]} | response)
        )

    def flush(self) -> None:
        """Do nothing, because `send` buffers nothing."""

    def ping(self) -> None:
        """Do nothing, because a simulated connection never looks silent."""

    def abort(self, reason: str) -> None:
        if self.is_open:
            self.is_open = False
            self._route.sockets.remove(self)
            self._world.exchange.streams.remove(self._push)
            self._route.process.after(0.0, self._handler.closed, self._connection, reason)

    close = abort

    def _push(self, message: Json) -> None:
        now_s = self._world.scheduler.now_s
        self._arrival_s = max(self._arrival_s + 1e-6, now_s + 0.002)
        self._route.process.after(self._arrival_s - now_s, self._receive, message)

    def _receive(self, message: Any) -> None:
        if self.is_open:
            self._world.on_received(message)
            self._handler.message(self._connection, msgspec.json.encode(message))
            self._handler.drained(self._connection)
