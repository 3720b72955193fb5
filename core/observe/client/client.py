"""A monitor's connection to a running swarm: the read-only link (`core.observe.client.link`) plus the operator's
commands."""

from __future__ import annotations

import asyncio
import contextlib
import getpass
import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Unpack

from core.model import control_requests as requests
from core.model.conditions import Condition
from core.model.control_requests import ControlRequest
from core.model.messages import LABEL_CHARACTERS_MAX, Claim, Control, application, epoch_from_dict
from core.model.node_status import strategy_findings
from core.model.records import INJECTED_FAULT, Fault, Severity, SwarmSnapshot
from core.model.resolution import OrderInDoubt, Resolution
from core.model.state.limits import Limits
from core.model.state.signed_changes import (
    CONSENSUS_OF,
    SignedChange,
    ToggleChange,
    TradingState,
    encode_change,
    sign_cancel_stops,
    sign_condition,
    sign_flatten,
    sign_limits,
    sign_parameters,
    sign_toggles,
    sign_trading,
)
from core.model.text.plain_text import plain
from core.model.toggles import TOGGLE_KEYS, Toggles, from_dict, pressed
from core.observe.client.gateways import confirms, reply_text
from core.observe.client.link import FOLLOW_INTERVAL_S, LinkOptions, SwarmLink
from core.observe.client.place import RemotePlace
from core.observe.client.profile.gathered import summary_of
from core.observe.client.profile.gathering import gather
from core.observe.client.profile.timing import until_cycle_is_near
from core.observe.client.profile_snapshot import TRACE_FILE, PairDiff, difference, take_pair, write_export, write_pair
from core.observe.client.questions import REPLY_TIMEOUT_S, LinkLost, NotTaken, is_to_be_repeated, obeyed
from core.session.endpoints import peer_name
from core.session.process.waiting import wait_until
from core.session.store import GATEWAY_ID, Session, SessionError, gateway_name
from core.timing.cycle_trace import chrome_trace
from core.timing.stacks import SESSION_FILE
from net.consensus.epoch import Epoch, SwitchError, sign_change
from net.consensus.membership import Membership
from net.messages import Channel

READ_ONLY = "this monitor is read-only"

GATEWAY_TIMEOUT_S = 5.0

GATEWAY_LINK_S = 1.0
"""How long to wait for a gateway's link if the swarm responds sooner."""

RESOLVE_TIMEOUT_S = 45.0
"""Timeout for resolving an order. The gateway may wait about 25 s for trades that the venue lists late."""

COMMIT_S = 20.0
"""How long to wait for a change of the trading state to be committed; a leader without a quorum never responds."""

CLAIM_TIMEOUT_S = 5.0

DATES_TIMEOUT_S = 1.0

TRACE_AHEAD_S = 5.0
"""An export fetches its trace this long before a cycle is due, so that a slow member cannot make it miss that cycle."""

PRESS_AGAIN_S = 10.0
"""How long a command is retried. Toggles apply at a cycle boundary, and a cycle with plain Python DTW takes seconds."""


@dataclass(frozen=True, slots=True)
class TradingAnswer:
    """The outcome of a change of the trading state, as one sentence each for the gateway and the swarm."""

    gateway: str
    swarm: str
    orders_sent: int | None
    """Number of orders that the gateways had sent when they responded; None if none responded."""
    unconfirmed: tuple[str, ...] | None = None
    """Names of the gateways that did not confirm the change; None if the session has only one gateway."""


class SwarmClient(SwarmLink):
    """A connection to a swarm that can also send an operator's commands."""

    def __init__(self, session: Session | RemotePlace, **link: Unpack[LinkOptions]) -> None:
        """Take the same arguments as `SwarmLink`, and raise the same errors."""
        super().__init__(session, **link)
        self._changing = asyncio.Lock()
        self._claim: Claim | None = None
        self._wanted_trading: TradingState | None = None
        """The trading state that this client requested last."""

    def _must_be_operator(self) -> None:
        if self.read_only:
            raise SessionError(READ_ONLY)

    # Control

    async def take_control(self) -> str:
        """Take control on every node, even from another operator, and describe the result. Raises SessionError."""
        self._must_be_operator()
        await self._hear_dates()
        self._claim = Claim(self._news.dates.for_claim(self.identity.id), True, _label())
        return await self._tell_claim(self._claim)

    async def give_up_control(self) -> str:
        """Give up control, so that any operator may act. Raises SessionError if no node accepts the request."""
        self._claim = None
        return await self._tell_claim(Claim(self._news.dates.for_claim(self.identity.id), False, _label()))

    async def take_control_if_free(self) -> None:
        """Wait for the first status from a node, and then take control unless another operator has it."""
        while not self._news.epochs():
            await asyncio.sleep(FOLLOW_INTERVAL_S)
        if self.holder() is None:
            with contextlib.suppress(SessionError):  # if no node gets the claim, every operator may still act
                await self.take_control()

    async def _tell_claim(self, claim: Claim) -> str:
        """Send a claim to control to all connected nodes. Other nodes receive it when they connect (`_greet`)."""
        nodes = sorted(peer for peer in self._news.connected if peer < GATEWAY_ID)
        asked = (self._ask(node, Control.CLAIM, claim.to_dict(), CLAIM_TIMEOUT_S) for node in nodes)
        replies = await asyncio.gather(*asked)
        texts: list[str] = []
        failure = SessionError("no node can be reached")
        for reply in replies:
            try:
                texts.append(str(obeyed(reply)["text"]))
            except SessionError as error:
                failure = error
        if not texts:
            raise failure
        return texts[0]

    # Toggles

    async def press(self, key: str) -> str:
        """Apply the toggle or preset that is bound to `key`, and return a message for the user."""
        if self.read_only:
            return f"{key} was not sent: {READ_ONLY}"
        if key not in TOGGLE_KEYS:
            return f"{key!r} is not a toggle"
        try:
            return f"{key}: {await self._change_toggles(lambda toggles: pressed(toggles, key))}"
        except SessionError as error:
            return f"{key}: {error}"

    async def set_toggles(self, toggles: Toggles) -> str:
        """Set exactly these toggles, and return the outcome in a sentence.

        Raises SessionError if this monitor is read-only or not in control, or if the swarm cannot run with them.
        """
        self._must_be_operator()
        return await self._change_toggles(lambda _: toggles)

    async def _change_toggles(self, change: Callable[[Toggles], Toggles]) -> str:
        async with self._changing:
            await self._hear_dates()
            return await change_toggles(self._ask_leader_until_taken, self._sign_toggles, change)

    def _sign_toggles(self, toggles: Toggles, epoch: Epoch) -> ToggleChange:
        signed_ns = self._news.dates.for_change(self.identity.id)
        return sign_toggles(toggles, epoch, signed_ns, self.identity.id, self.identity.sign)

    async def _hear_dates(self) -> None:
        """Wait briefly for the members to report the timestamps of the last signed changes that they applied."""
        news = self._news
        await wait_until(lambda: news.dates.are_known() and news.has_heard(news.connected), DATES_TIMEOUT_S)

    async def _request_leader(self, request: ControlRequest) -> Any:
        return await self._ask_leader_until_taken(request.kind, request.to_values())

    async def _ask_leader_until_taken(self, kind: Control, values: dict[str, Any]) -> Any:
        """Send a request to the leader, retrying while that is safe. Return its response, or else an error message."""
        reply = await self.ask_leader(kind, values)
        deadline = time.monotonic() + PRESS_AGAIN_S
        while is_to_be_repeated(kind, reply) and time.monotonic() < deadline:
            await asyncio.sleep(0.2)
            reply = await self.ask_leader(kind, values)
        return reply

    async def export_profile(self, directory: Path, seconds: float) -> Path:
        """Profile the cycle for `seconds`, and write a snapshot folder below `directory`.

        A read-only monitor omits the profile, because sampling slows the swarm. Raises SessionError if no leader
        responds, or if another monitor is in control.
        """
        if not self.read_only:  # The trace would lack the cycles of a leader that is out of reach for a moment.
            await wait_until(lambda: self.snapshot().leader is not None, PRESS_AGAIN_S)
            await until_cycle_is_near(self._news, ahead_s=TRACE_AHEAD_S)
        before = self.snapshot()
        files = {TRACE_FILE: (await asyncio.to_thread(chrome_trace, await self.trace())).encode()}
        if not self.read_only:
            files |= (await self.profile(seconds))["files"]
        return await asyncio.to_thread(write_export, directory, before, files)

    async def export_pair(
        self,
        directory: Path,
        seconds: float,
        first: Toggles,
        second: Toggles,
        tell: Callable[[str], None],
    ) -> tuple[Path, PairDiff]:
        """Export like `export_profile`, with a profile for each of two sets of toggles and their difference.

        `tell` receives a message if the original toggles cannot be restored. Raises SessionError, TimeoutError or
        ValueError if a profile cannot be taken.
        """
        before = self.snapshot()
        one, other = await take_pair(self, first, second, seconds, tell)
        diff = difference(one, other)
        folder = await asyncio.to_thread(write_export, directory, before, {})
        await asyncio.to_thread(write_pair, folder, one, other, diff)
        return folder, diff

    async def profile(self, seconds: float) -> dict[str, Any]:
        """Profile the cycle for `seconds`, and at least one cycle (`core.observe.client.profile`). Raises SessionError.

        The result has `files`, the profile's files by name, and `decisions`, the number for which its time stands.
        A local session keeps its latest profile, for `tradetui report`.
        """
        from core.observe.client.profile_rendering import analyse_in_child  # Most commands do not need pyinstrument.

        gathered = await gather(self._news, self._questions, self._evidence, seconds)
        try:
            files = await analyse_in_child(gathered)
        except ValueError as error:
            raise SessionError(str(error)) from None
        summary = summary_of(files[SESSION_FILE])
        assert summary is not None
        if summary.cycles and self.session is not None and not self.is_remote:
            with contextlib.suppress(OSError):  # The session's report then has no functions, but the export has.
                await asyncio.to_thread((self.session.directory / SESSION_FILE).write_bytes, files[SESSION_FILE])
        return {"files": files, "decisions": summary.decisions}

    async def time_spans(self, on: bool) -> str:
        """Turn the leader's span timers on or off; whole cycles are always timed. Raises SessionError."""
        return str(obeyed(await self._request_leader(requests.SetTimers(on)))["text"])

    async def change_trading(
        self,
        state: TradingState,
        reason: str,
        on_gateway: Callable[[str], None] | None = None,
        *,
        cancels_stops: bool = False,
    ) -> TradingAnswer:
        """Sign a change of the trading state, and send it to every gateway and to the leader concurrently.

        `on_gateway` receives each gateway's response immediately, since the leader's may take longer. A halt with
        `cancels_stops` also cancels the resting stop orders. Raises SessionError if the monitor is read-only or not yet
        connected, or if a session that may only reduce is to resume.
        """
        self._must_be_operator()
        if state is TradingState.ACTIVE:
            self._must_allow_entries()
        signed = partial(self._signed_trading, state, reason, cancels_stops=cancels_stops)
        to_gateway = signed()
        self._wanted_trading = state
        committing = asyncio.create_task(self._commit_trading(state, signed))

        async def tell(gateway: int) -> Any:
            deadline = time.monotonic() + GATEWAY_LINK_S
            reply = await self._request(gateway, to_gateway, GATEWAY_TIMEOUT_S)
            while isinstance(reply, NotTaken | LinkLost) and (time.monotonic() < deadline or not committing.done()):
                await asyncio.sleep(0.005)
                reply = await self._request(gateway, to_gateway, GATEWAY_TIMEOUT_S)
            if on_gateway is not None:
                on_gateway(reply_text(gateway, reply, is_alone=len(self._news.gateways.known) == 1))
            return reply

        told: dict[int, Any] = {}
        while new := [each for each in self._news.gateways.known if each not in told]:  # the roster may add gateways
            told |= zip(new, await asyncio.gather(*map(tell, new)), strict=True)
            await asyncio.wait([committing])
        replies = {gateway: told[gateway] for gateway in self._news.gateways.known}
        is_alone = len(replies) == 1
        sent = [int(reply["orders_sent"]) for reply in replies.values() if isinstance(reply, dict)]
        unconfirmed = tuple(gateway_name(gateway) for gateway, reply in replies.items() if not confirms(reply, state))
        swarm = await committing
        return TradingAnswer(
            gateway="; ".join(reply_text(gateway, reply, is_alone=is_alone) for gateway, reply in replies.items()),
            swarm=str(swarm["text"]) if isinstance(swarm, dict) else str(swarm),
            orders_sent=sum(sent) if sent else None,
            unconfirmed=None if is_alone else unconfirmed,
        )

    def _must_allow_entries(self) -> None:
        if briefs := [each.brief for each in strategy_findings(self.snapshot().nodes) if each.bars_entries]:
            raise SessionError(
                f"this session can only reduce positions, because {plain('; '.join(briefs))}. Correct the strategy, "
                "and start a new session; after a halt, `tradetui reduce` lets the stops act again"
            )

    def _signed_trading(self, state: TradingState, reason: str, *, cancels_stops: bool) -> requests.ChangeTrading:
        identity = self.identity
        pressed_ns = self._news.dates.for_change(identity.id)
        if cancels_stops and state is TradingState.HALTED:
            change = sign_cancel_stops(reason, pressed_ns, identity.id, identity.sign)
        else:
            change = sign_trading(state, pressed_ns, identity.id, reason, identity.sign)
        return requests.ChangeTrading(encode_change(change))

    async def _commit_trading(self, state: TradingState, signed: Callable[[], requests.ChangeTrading]) -> Any:
        """Have the leader commit a change of the trading state, and return its response.

        If a newer, less strict change overtakes this change, it is signed and sent again. The gateway has already
        applied the stricter state, so the swarm must not appear to be trading. A later request of this client stands.
        """
        await self._hear_dates()
        deadline = time.monotonic() + PRESS_AGAIN_S
        try:
            async with asyncio.timeout(COMMIT_S):
                reply = await self._request_leader(signed())
                while isinstance(reply, dict) and reply.get("overtaken") and time.monotonic() < deadline:
                    await asyncio.sleep(0.2)
                    if self._wanted_trading is not state:
                        break
                    reply = await self._request_leader(signed())
        except TimeoutError:
            return f"not committed within {COMMIT_S:g} s; the swarm may lack a quorum"
        return reply

    async def trade_on(self, cycles: int) -> None:
        """Raise the swarm's cycle limit to `cycles`, if the swarm has a limit. Safe to repeat."""
        nodes = [node for node in self._news.connected if node < GATEWAY_ID]
        request = requests.RaiseCycleLimit(cycles)
        await asyncio.gather(*(self._request(node, request, CLAIM_TIMEOUT_S) for node in nodes))

    async def change_limits(self, limits: Limits) -> str:
        """Sign new limits, have the swarm commit them, and return the outcome in a sentence.

        Raises SessionError if the monitor is read-only or not yet connected, or if the swarm refuses them.
        """
        return await self._commit(requests.ChangeLimits, partial(sign_limits, limits))

    async def change_parameters(self, values: Mapping[str, float]) -> str:
        """Change parameters of the user's strategy, like `change_limits`. Parameters not named keep their values."""
        return await self._commit(requests.ChangeParameters, partial(sign_parameters, values))

    async def close_positions(self, instruments: tuple[int, ...], reason: str) -> str:
        """Have the swarm close the positions in `instruments` and then only reduce, like `change_limits`."""
        return await self._commit(requests.ChangeTrading, partial(sign_flatten, instruments, reason))

    async def _commit(
        self,
        new_request: Callable[[bytes], ControlRequest],
        sign: Callable[[int, int, Callable[[bytes], bytes]], SignedChange],
    ) -> str:
        self._must_be_operator()
        await self._hear_dates()
        signed_ns = self._news.dates.for_change(self.identity.id)
        change = sign(signed_ns, self.identity.id, self.identity.sign)
        request = new_request(encode_change(change))
        if isinstance(request, requests.ChangeTrading):
            self._copy_to_followers(request.change)
        reply = await self._request_leader(request)
        return str(obeyed(reply)["text"])

    def _copy_to_followers(self, change: bytes) -> None:
        """Send a `flatten` to the followers too, so that a Byzantine leader cannot drop it. Other modes ignore it."""
        leader = self.snapshot().leader
        for node in sorted(self._news.connected):
            if node < GATEWAY_ID and node != leader:
                self._send(node, requests.ChangeTrading(change, is_copy=True).message())

    # Orders in doubt

    async def orders_in_doubt(self) -> list[OrderInDoubt]:
        """Return the orders that the venue may or may not have received. Raises SessionError without a gateway."""
        reply = await self._ask(self._news.gateway_id, Control.RESOLVE, {}, GATEWAY_TIMEOUT_S)
        return [OrderInDoubt(**each) for each in obeyed(reply)["orders"]]

    async def resolve_order(self, order: str, filled: str = "", price: str = "", fee: str = "") -> str:
        """Tell the gateway how an order in doubt ended, and return its response. Raises SessionError if it refuses."""
        self._must_be_operator()
        signed = Resolution(order, self.identity.id, filled, price, fee).signed(self.identity.sign)
        reply = await self._ask(
            self._news.gateway_id, Control.RESOLVE, {"resolution": asdict(signed)}, RESOLVE_TIMEOUT_S
        )
        return str(obeyed(reply)["text"])

    # Faults

    async def set_condition(self, condition: Condition) -> str:
        """Inject `condition` between two cycles, and return the outcome in a sentence.

        Raises SessionError if this monitor is read-only or not in control, or if orders go to an outside venue.
        """
        self._must_be_operator()
        async with self._changing:
            return await self._commit(requests.ChangeCondition, partial(sign_condition, condition))

    async def kill_node(self, node: int) -> str:
        """Kill a node or gateway with SIGKILL, and return the outcome in a sentence. The supervisor restarts it.

        Raises SessionError if no such process runs on this machine.
        """
        self._signal(node, signal.SIGKILL)
        self._place.add_event(Severity.WARNING, f"{INJECTED_FAULT}: {peer_name(node)} was killed")
        if self._news.faults.get(node) is Fault.PAUSED:
            self._note_fault(node, Fault.NONE)
        return f"{peer_name(node)} was killed; the supervisor will restart it"

    async def set_fault(self, node: int, fault: Fault) -> str:
        """Inject a fault into a node, or clear it with `Fault.NONE`, and return the outcome in a sentence.

        The captions name the fault while it lasts. Raises SessionError if the node does not accept the request.
        """
        self._must_be_operator()
        if fault is Fault.PAUSED:
            self._signal(node, signal.SIGSTOP)
            self._place.add_event(Severity.WARNING, f"{INJECTED_FAULT}: node {node} was paused")
            self._note_fault(node, fault)
            return f"node {node} is paused"
        if self._news.faults.get(node) is Fault.PAUSED:
            self._signal(node, signal.SIGCONT)
            self._place.add_event(Severity.INFO, f"node {node} resumed")
            self._note_fault(node, Fault.NONE)
        deadline = time.monotonic() + PRESS_AGAIN_S
        reply = await self._request(node, requests.SetFault(fault))
        while not isinstance(reply, dict) and time.monotonic() < deadline:
            # A process that has just been resumed must reconnect first.
            await asyncio.sleep(0.2)
            reply = await self._request(node, requests.SetFault(fault))
        text = str(obeyed(reply)["text"])
        self._note_fault(node, fault)
        return text

    def _note_fault(self, node: int, fault: Fault) -> None:
        self._place.note_fault(node, fault)
        self._news.faults = self._place.read_faults()

    def _signal(self, node: int, number: signal.Signals) -> None:
        self._must_be_operator()
        holder = self.holder()
        if holder is not None and holder.operator != self.operator:
            raise SessionError(f"{holder.name} is in control; press C to take control")
        self._place.signal(node, number)

    def _greet(self, peer: int) -> None:
        super()._greet(peer)
        if peer < GATEWAY_ID and self._claim is not None:
            self._send(peer, application(Channel.CONTROL, Control.CLAIM, self._claim.to_dict()))


@contextlib.asynccontextmanager
async def linked(session: Session, *, read_only: bool = False, **link: Any) -> AsyncIterator[SwarmClient]:
    """Connect to a session's swarm, wherever it runs; every command does so through this function.

    Raises SessionError if the swarm does not run or cannot be reached, or this host lacks the key.
    """
    session.must_run()
    client = SwarmClient(session, owns_swarm=False, read_only=read_only, **link)
    await client.connect()
    try:
        await client.must_reach()
        yield client
    finally:
        await client.close()


@contextlib.asynccontextmanager
async def attached(
    session: Session, timeout_s: float, *, read_only: bool = False, past_cycles: bool = True
) -> AsyncIterator[SwarmClient]:
    """Connect to a session's swarm, and wait up to `timeout_s` for a leader. Raises SessionError if either fails."""
    async with linked(session, read_only=read_only, past_cycles=past_cycles) as client:
        if not await wait_until(lambda: client.snapshot().leader is not None, timeout_s):
            raise SessionError(
                f"no leader of session {session.directory.name} responded within {timeout_s:g} s; "
                "`tradetui status` shows the state of each member"
            )
        yield client


def _label() -> str:
    """Return this monitor's `user@host`, such as `ann@desk`."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    label = f"{user}@{socket.gethostname()}"[:LABEL_CHARACTERS_MAX]
    return label if label.isprintable() else ""


SIGN_AGAIN_S = 10.0
"""How long to keep re-signing a toggle change that a new epoch invalidated."""


async def change_toggles(
    ask_leader: Callable[[Control, dict[str, Any]], Awaitable[Any]],
    sign: Callable[[Toggles, Epoch], ToggleChange],
    change: Callable[[Toggles], Toggles],
) -> str:
    """Apply `change` to the swarm's current toggles, and return the outcome in a sentence.

    If a new epoch invalidates the change, it is computed and signed again, for up to `SIGN_AGAIN_S`. `ask_leader`
    returns a dict, or a sentence if there is no response. Raises SessionError if the swarm refuses the change or cannot
    run with it; errors of `change` propagate.
    """
    deadline = time.monotonic() + SIGN_AGAIN_S
    while True:
        running = await ask_leader(Control.EPOCH, {})
        if not isinstance(running, dict):
            return str(running)
        epoch = epoch_from_dict(obeyed(running))
        # The signature covers the reported mode, so if a node lies about it, the signed change is valid nowhere. For
        # the same reason the wanted toggles are computed for this epoch only, and not reused for another.
        wanted = change(replace(from_dict(running["toggles"]), consensus=CONSENSUS_OF[epoch.mode]))
        try:
            request = requests.ChangeToggles(encode_change(sign(wanted, epoch)))
        except SwitchError as error:
            raise SessionError(str(error)) from None
        reply = await ask_leader(request.kind, request.to_values())
        if not isinstance(reply, dict):
            return str(reply)
        if not obeyed(reply).get("stale") or time.monotonic() > deadline:
            return str(reply["text"])


CHANGE_ATTEMPTS = 5
REFUSED_AGAIN_S = 1.0
"""Delay before a refused membership change is resubmitted. Nodes gossip their log versions twice per second."""


async def running_epoch(client: SwarmClient) -> Epoch:
    """Return the leader's current epoch. Raises SessionError if no leader responds."""
    await wait_until(lambda: client.snapshot().leader is not None, REPLY_TIMEOUT_S, 0.05)
    reply = await client.ask_leader(Control.EPOCH, {})
    if not isinstance(reply, dict) or "number" not in reply:
        raise SessionError(reply if isinstance(reply, str) else str(reply.get("text")))
    return epoch_from_dict(reply)


def _next_leader(snapshot: SwarmSnapshot, members: Membership) -> int | None:
    """Return the node that should lead after a membership change, or None to leave the choice to an election."""
    if snapshot.leader in members.voters:
        return snapshot.leader
    reached = {each.node: each.replica.commit_index for each in snapshot.nodes if each.reachable and each.replica}
    return max(filter(reached.__contains__, members.voters), key=reached.__getitem__, default=None)


async def change_members(client: SwarmClient, change: Callable[[Membership], Membership]) -> None:
    """Sign and submit a membership change, and wait until an epoch with the new members has begun.

    If another epoch begins first, the change is made again for it. Raises SessionError if the change fails, and
    MembershipError if the consensus mode does not allow it.
    """
    identity, reason = client.identity, "see the event log"
    for _ in range(CHANGE_ATTEMPTS):
        epoch = await running_epoch(client)
        after = change(epoch.membership)
        if after == epoch.membership:
            return
        hint = _next_leader(client.snapshot(), after)
        request = requests.ChangeMembers(sign_change(epoch, after, hint, identity.id, identity.sign))
        reply = await client.ask_leader(request.kind, request.to_values())
        if isinstance(reply, dict) and reply.get("refused"):
            reason = str(reply["text"])  # another epoch began first, or a node has not reported its log version yet
            await asyncio.sleep(REFUSED_AGAIN_S)
            continue
        deadline = time.monotonic() + REPLY_TIMEOUT_S
        while time.monotonic() < deadline and max(client.epochs(), default=0) <= epoch.number:
            await asyncio.sleep(0.05)
    raise SessionError(
        f"the membership change failed: the swarm did not adopt the new members in {CHANGE_ATTEMPTS} attempts: {reason}"
    )
