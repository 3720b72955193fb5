"""Asking the peers' agents for their opinion on proposals, and answering such requests.

A request carries the proposals of one step; a peer judges them from its own feed at that step and signs its answer. The
leader goes on as soon as the opinions of a quorum, its own included, are there.

In a live market a request also carries bars, and in a recorded one where a strategy names limit prices. A peer whose
own bars differ vetoes what was decided on them, and returns its own; where f + 1 peers return the same ones, the
leader's are wrong.
"""

from __future__ import annotations

import asyncio
import struct
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import BAR_DTYPE, OPINION_DTYPE, PROPOSAL_DTYPE, Veto, veto_quorum
from core.state.deadlines import Deadlines
from core.state.entries import OPINION_LAYOUT, PROPOSAL_LAYOUT, SignedOpinions, opinion_bytes
from net.messages import Application, Channel

REQUESTS_IN_FLIGHT_MAX = 256
_ASKED = struct.Struct("<Q")  # Unix, nanoseconds
_INDEX = struct.Struct("<Q")
_DEADLINE = struct.Struct("<q")  # Unix, milliseconds; optional, after the bars
_SIGNATURE_BYTES = 64
ASK_AGAIN_S = 0.3
"""A request is repeated to peers that did not answer (they may have been reconnecting)."""


class OpinionKind(IntEnum):
    REQUEST = 1
    ANSWER = 2
    BARS_WANTED = 3
    """Request from a leader that lacks its own bars of a live market; see `core.node.live_prices`."""
    BARS = 4
    REQUEST_AFTER = 8
    """A request whose body starts with the index of a log entry that the peer must apply first; see `unwrapped`."""


class OtherBarsError(RuntimeError):
    """So many peers return the same other bars that an honest one is among them. `bars`: BAR_DTYPE, as they were asked
    about.
    """

    def __init__(self, bars: NDArray[np.void]) -> None:
        super().__init__("the other nodes agree on different prices")
        self.bars = bars


def bars_of(proposals: NDArray[np.void], bars: NDArray[np.void]) -> NDArray[np.void]:
    """The bar of each proposal, BAR_DTYPE[k]. Raises ValueError where one is not among `bars`."""
    found = {(int(bar["step"]), int(bar["instrument"])): at for at, bar in enumerate(bars)}
    try:
        return bars[[found[int(row["step"]), int(row["instrument"])] for row in proposals]]
    except KeyError as error:
        raise ValueError(
            f"this node has no price bar for step {error.args[0][0]} of instrument {error.args[0][1]}"
        ) from None


class Wire(Protocol):
    def broadcast(self, peer_ids: Sequence[int], message: Application, *, round_id: int = 0) -> None: ...


class _Request:
    __slots__ = ("answers", "done", "message", "other_bars", "proposals")

    def __init__(self, proposals: NDArray[np.void], message: Application, done: asyncio.Future[None]) -> None:
        self.proposals = proposals
        self.message = message
        self.answers: dict[int, SignedOpinions] = {}
        self.other_bars: dict[int, bytes] = {}
        """What peers returned that had others."""
        self.done = done


class Opinions:
    """Both sides of the exchange in one node."""

    def __init__(
        self,
        node: int,
        peers: Sequence[int],
        quorum: int,
        wire: Wire,
        sign: Callable[[bytes], bytes],
        judge: Callable[[int, NDArray[np.void], int], NDArray[np.void] | None],
        clock_ns: Callable[[], int] = time.time_ns,
        deadlines: Deadlines | None = None,
    ) -> None:
        """`judge(step, proposals, proposed_ns)` gives this node's own opinions, OPINION_DTYPE[k], on what was asked at
        `proposed_ns` by the proposer's clock; None for what no honest node asks: nothing is answered then. `quorum`
        counts this node too. Without `deadlines`, every request with a deadline is vetoed.
        """
        self._deadlines = deadlines
        self._node = node
        self._requests: dict[int, _Request] = {}
        self.set_voters(peers, quorum)
        self._wire = wire
        self._sign = sign
        self._judge = judge
        self._clock_ns = clock_ns
        self._last_id = 0
        self.after_index = 0
        """If not 0, peers judge this node's requests only after they have applied this log entry."""

    def set_voters(self, peers: Sequence[int], quorum: int) -> None:
        """Whom to ask from now on, and how many must have answered, this node counted; of open requests, too. This node
        itself is asked nothing, whether among `peers` or not.
        """
        self._peers = tuple(peer for peer in peers if peer != self._node)
        self._quorum = quorum
        for request in self._requests.values():
            request.answers = {peer: said for peer, said in request.answers.items() if peer in self._peers}
            self._end_where_enough(request)

    async def ask(
        self, step: int, proposals: NDArray[np.void], bars: NDArray[np.void] | None = None, deadline_ms: int = 0
    ) -> tuple[SignedOpinions, ...]:
        """The opinions of a quorum less this node, in the order of arrival.

        `bars`: BAR_DTYPE, those of the proposals among them, where the log is told of any. Waits as long as it takes (a
        caller that lost the lead cancels it). Raises OtherBarsError, and RuntimeError when more than
        `REQUESTS_IN_FLIGHT_MAX` requests are open.
        """
        if len(self._requests) >= REQUESTS_IN_FLIGHT_MAX:
            raise RuntimeError(
                f"cannot ask the other nodes to judge more proposals: more than {REQUESTS_IN_FLIGHT_MAX} opinion "
                "requests are open"
            )
        self._last_id += 1
        request_id = self._last_id
        message = self._request(request_id, step, proposals, bars, deadline_ms)
        request = _Request(proposals, message, asyncio.get_running_loop().create_future())
        self._requests[request_id] = request
        try:
            self._wire.broadcast(self._peers, self._wrapped(message), round_id=request_id)
            while True:
                done, _ = await asyncio.wait({request.done}, timeout=ASK_AGAIN_S)
                if done:
                    self._refuse_contradicted(request)
                    return tuple(request.answers.values())
                late = [peer for peer in self._peers if peer not in request.answers]
                self._wire.broadcast(
                    late,
                    self._wrapped(self._request(request_id, step, proposals, bars, deadline_ms)),
                    round_id=request_id,
                )
        finally:
            del self._requests[request_id]

    def _wrapped(self, request: Application) -> Application:
        if not self.after_index:
            return request
        return replace(request, kind=OpinionKind.REQUEST_AFTER, body=_INDEX.pack(self.after_index) + request.body)

    def _refuse_contradicted(self, request: _Request) -> None:
        for bars, peers in Counter(request.other_bars.values()).most_common(1):
            if peers >= veto_quorum(len(self._peers) + 1):
                raise OtherBarsError(np.frombuffer(bars, BAR_DTYPE))

    def _request(
        self, request_id: int, step: int, proposals: NDArray[np.void], bars: NDArray[np.void] | None, deadline_ms: int
    ) -> Application:
        """The body is the time of asking, by this node's clock, then the bars and the deadline."""
        body = _ASKED.pack(self._clock_ns()) + (b"" if bars is None else bars.tobytes())
        body += _DEADLINE.pack(deadline_ms) if deadline_ms else b""
        records = proposals.tobytes()
        return Application(Channel.OPINION, OpinionKind.REQUEST, request_id, step, PROPOSAL_LAYOUT, records, body)

    def deliver(self, sender: int, message: Application, own_bars: NDArray[np.void] | None = None) -> None:
        """A message on `Channel.OPINION` from an authenticated node. `own_bars`: this node's, of a request that brings
        bars (`bars_in`).
        """
        if message.kind == OpinionKind.REQUEST:
            self._answer(sender, message, own_bars)
        elif message.kind == OpinionKind.ANSWER:
            self._collect(sender, message)

    def _answer(self, sender: int, message: Application, own_bars: NDArray[np.void] | None) -> None:
        proposals, bars = np.frombuffer(message.records, PROPOSAL_DTYPE), bars_in(message)
        if proposals.size == 0 or (proposals["step"] != message.step).any() or (bars is None) != (own_bars is None):
            return
        opinions = self._judge(message.step, proposals, _ASKED.unpack_from(message.body)[0])
        if opinions is None:
            return
        deadline_ms, now_ms = _split(message)[1], self._clock_ns() // 1_000_000
        if deadline_ms and (self._deadlines is None or self._deadlines.is_too_far(deadline_ms, now_ms)):
            opinions["veto"][proposals["side"] != 0] = Veto.CLOCK_SKEW
        shown, returned = None, b""
        if bars is not None and own_bars is not None:
            shown = bars_of(proposals, bars)
            opinions["veto"][bars_of(proposals, own_bars) != shown] = Veto.BAR_DIFFERS
            returned = own_bars.tobytes() if (own_bars != bars).any() else b""
        signature = self._sign(opinion_bytes(self._node, proposals, opinions, shown, deadline_ms)) + returned
        answer = Application(
            Channel.OPINION,
            OpinionKind.ANSWER,
            message.request_id,
            message.step,
            OPINION_LAYOUT,
            opinions.tobytes(),
            signature,
        )
        self._wire.broadcast((sender,), answer, round_id=message.request_id)

    def _collect(self, sender: int, message: Application) -> None:
        request = self._requests.get(message.request_id)
        if request is None or sender not in self._peers or request.done.done():
            return
        opinions = np.frombuffer(message.records, OPINION_DTYPE)
        if opinions.size != request.proposals.size or message.step != request.message.step:
            return
        request.answers[sender] = SignedOpinions(sender, opinions, message.body[:_SIGNATURE_BYTES])
        returned = message.body[_SIGNATURE_BYTES:]
        if returned and len(returned) == len(_split(request.message)[0]):
            request.other_bars[sender] = returned
        self._end_where_enough(request)

    def _end_where_enough(self, request: _Request) -> None:
        if len(request.answers) + 1 >= self._quorum and not request.done.done():
            request.done.set_result(None)


def unwrapped(message: Application) -> tuple[int, Application]:
    """Return the log index that a REQUEST_AFTER names, and the plain request."""
    index = int.from_bytes(message.body[: _INDEX.size], "little")
    return index, replace(message, kind=OpinionKind.REQUEST, body=message.body[_INDEX.size :])


def bars_in(request: Application) -> NDArray[np.void] | None:
    """The bars that a request brings, BAR_DTYPE; None where it brings none, or what cannot be any."""
    bars = _split(request)[0]
    return np.frombuffer(bars, BAR_DTYPE) if bars and len(bars) % BAR_DTYPE.itemsize == 0 else None


def _split(request: Application) -> tuple[bytes, int]:
    """Return the bytes of a request's bars, and its deadline or 0."""
    rest = request.body[_ASKED.size :]
    if len(rest) % BAR_DTYPE.itemsize != _DEADLINE.size:
        return rest, 0
    return rest[: -_DEADLINE.size], _DEADLINE.unpack(rest[-_DEADLINE.size :])[0]
