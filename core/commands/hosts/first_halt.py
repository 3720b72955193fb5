"""Sends the halt of `tradetui kill` to the gateways before the rest of the program is imported.

Those imports would roughly double the delay, and orders could be sent meanwhile. The regular command runs afterwards:
it repeats the halt, has the swarm commit it, and reports the outcome or any error. So nothing here prints or raises.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import pwd
import time
from typing import Final, NoReturn

from core.commands.session_argument import add_session_argument
from core.model.control_requests import ChangeTrading
from core.model.state.signed_changes import TradingState, encode_change, sign_trading
from core.observe.client.connection_keys import take_seat
from core.session.registry.swarms import active_swarms, swarms_at_exchanges
from core.session.store import Session, SessionError, default_sessions, find_session
from net.identity import Identity, member_id
from net.messages import Message
from net.transport.endpoint import Endpoint
from net.transport.loopback import any_address_for
from net.transport.settings import PeerEvent, PeerEventKind, TransportSettings

WAIT_S: Final = 0.5
"""How long to wait for the gateways' responses. A slower gateway gets the halt from the regular command."""


class _QuietParser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(message)


def default_reason() -> str:
    """Return the reason to record for a change of the trading state if the user gave none."""
    try:
        return f"by {pwd.getpwuid(os.getuid()).pw_name}"
    except KeyError:
        return f"by {os.getuid()}"


def halt_gateways(words: list[str]) -> None:
    """Halt the gateways if `words` are valid arguments of `tradetui kill`."""
    parser = _QuietParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--reason", default="")
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--cancel-stops", action="store_true")  # The regular command cancels them.
    add_session_argument(parser)
    with contextlib.suppress(ValueError, OSError, SessionError):
        arguments = parser.parse_args(words)
        asyncio.run(_halt_each(_chosen_sessions(arguments), arguments.reason or default_reason()))


def _chosen_sessions(arguments: argparse.Namespace) -> list[Session]:
    """Return the sessions that the regular command will halt."""
    if arguments.session is not None:
        return [] if arguments.all else [find_session(arguments.session)]
    if arguments.all:
        return [swarm.session for swarm in active_swarms()]
    if at_exchanges := swarms_at_exchanges():
        return [swarm.session for swarm in at_exchanges]
    if defaults := default_sessions():
        return defaults[:1]
    from core.commands.other_swarms import session_elsewhere

    elsewhere = session_elsewhere()
    return [] if elsewhere is None else [elsewhere]


async def _halt_each(sessions: list[Session], reason: str) -> None:
    async def halt(session: Session) -> None:
        session.must_run()
        seat, lock = take_seat(session, read_only=False, is_remote=session.is_remote(), to_halt=True)
        with lock:
            await _halt(session, seat, reason)

    await asyncio.gather(*map(halt, sessions), return_exceptions=True)


async def _halt(session: Session, seat: Identity, reason: str) -> None:
    roster = session.roster()
    waiting = {each.id: each.address for each in roster.of_role("gateway") if each.address is not None}
    halt = sign_trading(TradingState.HALTED, time.time_ns(), member_id(seat.id), reason, seat.sign)
    request = ChangeTrading(encode_change(halt)).message()
    all_responded = asyncio.Event()

    def on_peer(event: PeerEvent) -> None:
        if event.kind is PeerEventKind.CONNECTED and event.peer is not None:
            endpoint.send(event.peer, request)

    def on_response(gateway: int, message: Message) -> None:
        waiting.pop(gateway, None)
        if not waiting:
            all_responded.set()

    listen = any_address_for([host for host, _ in waiting.values()]), 0
    endpoint = Endpoint(seat, roster, listen, TransportSettings(), on_response, on_peer)
    await endpoint.start()
    try:
        for gateway in waiting:
            endpoint.dial(gateway)
        await asyncio.wait_for(all_responded.wait(), WAIT_S)
    finally:
        await endpoint.close()
