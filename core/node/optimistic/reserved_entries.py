"""Replicates a live batch under Raft while the digests of its bars are still on their way.

Any entry in any node's log may be committed by a later leader. So no node, not even the leader, appends the batch until
it knows that a quorum has the same bars. The leader only reserves the log indices, and sends the entries ahead. To
Raft, a follower's wait is a slow link, and a leader that gives up has crashed before writing its own copy.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import msgspec

from core.model.records import Severity
from core.node.agreement import Agreement, Decided, LeadershipLostError
from core.node.faults import Wire
from core.node.opinions import OpinionKind
from core.node.optimistic.bar_check import BarCheck
from core.node.optimistic.single_round import Prepare
from core.node.rounds.events import Sent
from core.node.rounds.sampler import RoundSampler
from net.messages import AppendEntries, Application, Channel

_UNCONFIRMED: Final = "no quorum confirmed this node's bars, so it starts a new term; if this recurs, check the feeds"


class _Reserved(msgspec.Struct, array_like=True):
    bars_digest: bytes
    append: AppendEntries


@dataclass(frozen=True, slots=True, kw_only=True)
class ReservedEntries:
    agreement: Agreement
    bar_check: BarCheck
    wire: Wire
    rounds: RoundSampler
    timeout_s: float
    """How long a node waits for the digests. The leader appends nothing else meanwhile."""
    event: Callable[[Severity, str], None]

    async def agree(self, step: int, payloads: list[bytes], prepare: Prepare | None) -> list[Decided]:
        """Commit `payloads` if a quorum confirms this node's present bars of `step`, and otherwise end the term.

        The last payload is the batch. `Agreement.can_reserve` must hold. Raises LeadershipLostError.
        """
        digest = self.bar_check.digest(step)
        append = self.agreement.reserve(payloads)
        try:
            self._send(step, _Reserved(digest, append))
            if prepare is not None:
                prepare(append.epoch, append.entries[-1].index, payloads[-1])
            if not await self.bar_check.until_quorum_has(step, digest, self.timeout_s):
                self.event(Severity.WARNING, f"step {step}: {_UNCONFIRMED}")
                raise LeadershipLostError(_UNCONFIRMED)
        except BaseException:  # A cancelled cycle must not leave the log blocked either.
            self.agreement.shell.end_reservation(appends=False)
            raise
        return await self.agreement.commit_reserved(payloads)

    def _send(self, step: int, reserved: _Reserved) -> None:
        peers = [peer for peer in self.agreement.epoch.membership.voters if peer != reserved.append.leader]
        if self.rounds.wants(reserved.append):
            self.rounds.sent(Sent(time.perf_counter_ns(), peers, reserved.append))
        body = msgspec.msgpack.encode(reserved)
        self.wire.broadcast(peers, Application(Channel.OPINION, OpinionKind.RESERVED, 0, step, 0, b"", body))
        self.wire.flush()

    async def receive(self, sender: int, message: Application) -> None:
        """Pass a leader's reserved entries to Raft once a quorum has their bars. Dropping them only costs time."""
        reserved = msgspec.msgpack.decode(message.body, type=_Reserved)
        if reserved.append.epoch != self.agreement.epoch.number:
            return  # That epoch may need another quorum.
        if await self.bar_check.until_quorum_has(message.step, reserved.bars_digest, self.timeout_s, leader=sender):
            self.rounds.received(sender, reserved.append)
            self.agreement.shell.deliver(sender, reserved.append)
