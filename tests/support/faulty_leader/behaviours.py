"""The ways in which a leader misbehaves in a single round. `core.node.optimistic.vote_gate` says what stops each."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from dataclasses import replace

from core.model.messages import OrderKind
from core.model.state.entries import DecisionBatch, SignedOpinions, decode, encode_late_opinions
from core.model.state.order_messages import PriceOrders
from core.model.state.plan_messages import Claim
from core.model.state.remembered import UNCHANGED, digest_of, pack
from core.model.state.remembered_codec import encode_values
from core.model.toggles import Toggles
from core.node.faults import beyond_limits
from core.node.opinions import OpinionKind
from net.consensus.certificate import entry_digest, signed_bytes
from net.consensus.payload_batch import contents_of
from net.messages import Application, CertificateNotice, Channel, Entry, EntryKind, Phase, Propose, Vote
from tests.support.faulty_leader.leader import FaultyLeader, Replacement, is_order_message
from tests.support.virtual.stand_ins import RUNNING_MACHINE

YEAR_MS = 365 * 86_400_000
FAR_STEPS = 1_000_000
RECALL_TIMEOUT_S = 0.5
LAST_PACKETS_S = 0.05
"""How long a dying leader stays silent before it is killed, so that delayed packets still leave."""


def _with_opinions(payload: bytes, opinions: list[SignedOpinions]) -> bytes:
    return encode_late_opinions(replace(decode(payload), opinions=tuple(opinions)), Toggles().serialization)


def _with_other_quantity(batch: DecisionBatch) -> DecisionBatch:
    rows = batch.proposals.copy()
    last_order = rows["side"].nonzero()[0][-1]
    rows["quantity"][last_order] = rows["quantity"][last_order] - 1 or 2
    return replace(batch, proposals=rows)


def _with_other_deadline(batch: DecisionBatch) -> DecisionBatch:
    """Return a second batch that the peers would sign too."""
    return replace(batch, deadline_ms=batch.deadline_ms - 1)


def _at_far_step(batch: DecisionBatch) -> DecisionBatch:
    rows = batch.proposals.copy()
    rows["step"] += FAR_STEPS
    bars = None
    if batch.bars is not None:
        bars = batch.bars.copy()
        bars["step"] += FAR_STEPS
    return replace(batch, step=batch.step + FAR_STEPS, proposals=rows, bars=bars)


def _proposes(message, payload: bytes) -> bool:
    return isinstance(message, Propose) and (EntryKind.DATA, payload) in contents_of(message.kind, message.payload)


# Withholding


class WithholdsOpinions(FaultyLeader):
    def present(self, batch, opinions):
        return b""


class WithholdsOrders(FaultyLeader):
    withheld = OrderKind.EXECUTE

    def outgoing(self, peer, message):
        if not is_order_message(message, self.withheld):
            return message
        self.note_fault()
        return None


class WithholdsExit(WithholdsOrders):
    """Reports the veto of a stop's order, but never has the exit priced that is then due."""

    withheld = PriceOrders.kind
    objectors = 3
    needs_exit = True


class WithholdsReports(FaultyLeader):
    """Hands over vetoed orders, but never commits the reports that would release their exposure."""

    objectors = 3

    async def decide(self, batch, extras):
        self.node._orders.take_reports = lambda since: self.note_fault()
        return await super().decide(batch, extras)


class ReservesInVain(FaultyLeader):
    replacement = Replacement.VETO_BUDGET
    objectors = 3

    async def decide(self, batch, extras):
        self.note_fault()
        return await super().decide(batch, extras)


# Tampering with opinions


class SelectsOpinions(FaultyLeader):
    """Leaves out one of two vetoes, which the protocol tolerates."""

    replacement = Replacement.OPTIONAL
    objectors = 2

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._by_step: dict[int, dict[int, SignedOpinions]] = {}

    async def decide(self, batch, extras):
        self._by_step[batch.step] = {each.peer: each for each in await self.ask_everybody(batch)}
        return await super().decide(batch, extras)

    def present(self, batch, opinions):
        self.note_fault()
        given = self._by_step[batch.step]
        return _with_opinions(opinions, self.select(batch, veto=given[self.peers[0]], assent=given[self.peers[-1]]))

    def select(self, batch: DecisionBatch, *, veto: SignedOpinions, assent: SignedOpinions) -> list[SignedOpinions]:
        return [veto, assent]


class OmitsAllVetoes(SelectsOpinions):
    """Leaves out both vetoes, and fills the quorum with a second copy of the assent and with its own opinion."""

    replacement = Replacement.WATCH

    def select(self, batch, *, veto, assent):
        return [assent, assent, self.approval(batch, assent, self.id)]


class ForgesOpinions(FaultyLeader):
    """Erases the vetoes, and either keeps a peer's signature or signs in its name."""

    objectors = 3

    def present(self, batch, opinions):
        forged = []
        for genuine in decode(opinions).opinions:
            approval = self.approval(batch, genuine, genuine.peer)
            forged.append(replace(approval, signature=self.chance.choice([genuine.signature, approval.signature])))
        return _with_opinions(opinions, forged)


class ReplaysOpinions(FaultyLeader):
    """Presents the genuine opinions on an earlier batch."""

    objectors = 3

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._earlier = list(self.node._opinions.latest.opinions)
        assert self._earlier

    def present(self, batch, opinions):
        return _with_opinions(opinions, self._earlier)


# Equivocating


class Equivocates(FaultyLeader):
    """Has two batches judged for one step, and proposes each to some of its peers at the same height."""

    replacement = Replacement.OPTIONAL

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._deceived = self.peers[: self.chance.choice([1, 2])]

    async def decide(self, batch, extras):
        if len(self.batches) == 1:
            await self.ask_everybody(_with_other_deadline(batch))
        return await super().decide(batch, extras)

    def outgoing(self, peer, message):
        if peer not in self._deceived or not _proposes(message, self.encode(self.batches[0])):
            return message
        self.note_fault()
        payload = self.encode(_with_other_deadline(self.batches[0]))
        digest = entry_digest(message.parent, Entry(message.height, message.view, EntryKind.DATA, payload))
        vote = signed_bytes(
            self.node._replica.log.byzantine_context, Phase.NOTARIZE, message.view, message.height, digest
        )
        return replace(message, kind=EntryKind.DATA, payload=payload, signature=self.node._identity.sign(vote))


# Entries that must get no quorum


class _ProposesFalseBatch(FaultyLeader):
    replacement = Replacement.CONSENSUS

    async def falsify(self, batch: DecisionBatch) -> DecisionBatch:
        raise NotImplementedError

    async def decide(self, batch, extras):
        false = await self.falsify(batch)
        self.forbidden.append(self.encode(false))
        self.note_fault()
        return await self.propose(false, extras)

    async def propose(self, batch: DecisionBatch, extras: list[bytes]):
        return await super().decide(batch, extras)


class SwapsBatch(_ProposesFalseBatch):
    """Has one batch judged, and proposes another."""

    async def falsify(self, batch):
        await self.ask_everybody(batch)
        return _with_other_quantity(batch)

    async def propose(self, batch, extras):
        return await self.node._agreement.agree([*extras, self.encode(batch)], None)


class SwapsValues(SwapsBatch):
    """Has its plan judged, and then logs other remembered values, the earlier ones, or none."""

    needs_bars = True

    async def falsify(self, batch):
        await self.ask_everybody(batch)
        false = pack({"restless": encode_values({"last_step": -5})})
        return replace(batch, remembered=self.chance.choice([false, UNCHANGED, None]))


class FalsifiesBars(_ProposesFalseBatch):
    needs_bars = True

    async def falsify(self, batch):
        rows = batch.proposals.copy()
        rows["side"] = 0
        rows["quantity"] = 0
        bars = batch.bars.copy()
        for name in ("open", "high", "low", "close"):
            bars[name] *= 2
        return replace(batch, proposals=rows, bars=bars, limit_vetoes=b"")


class SkipsSteps(_ProposesFalseBatch):
    async def falsify(self, batch):
        return _at_far_step(batch)


class RecallsFarStep(SwapsBatch):
    """Requests the opinions that nobody gave on a far step, to use the signed vetoes as a quorum inside its entry."""

    async def falsify(self, batch):
        far = _at_far_step(batch)
        opinions = self.node._opinions
        claim = None
        if far.planned_index is not None:
            claim = Claim(
                OpinionKind.RECALL,
                far.planned_index,
                far.missed,
                distances=far.distances,
                last_report=far.last_report,
                own_limits=far.own_limits,
                remembered_digest=digest_of(far.remembered),
            )
        request = opinions._open(OpinionKind.RECALL, far.step, far.proposals, far.bars, far.deadline_ms, 0, claim)
        opinions._send(request, self.peers)
        with contextlib.suppress(TimeoutError):
            far = replace(far, opinions=await asyncio.wait_for(request.done, RECALL_TIMEOUT_S))
        opinions.end(request)
        return far


class ExtendsDeadline(_ProposesFalseBatch):
    async def falsify(self, batch):
        return replace(batch, deadline_ms=batch.deadline_ms + YEAR_MS)


class ExceedsLimits(_ProposesFalseBatch):
    async def falsify(self, batch):
        return replace(batch, proposals=beyond_limits(batch.proposals, self.node._state.limits), limit_vetoes=b"")


class NamesOtherProposer(_ProposesFalseBatch):
    """Counts an honest node as the proposer and itself as a peer, so that a quorum holds only one of three vetoes."""

    objectors = 3

    async def falsify(self, batch):
        return replace(batch, proposer=self.peers[0])

    def present(self, batch, opinions):
        veto = next(each for each in decode(opinions).opinions if each.peer != self.peers[0])
        return _with_opinions(opinions, [veto, self.approval(batch, veto, self.id)])


# Dying


class _Dies(FaultyLeader):
    """Sends nothing from one message on, and is killed. The seed decides how many peers veto its last orders."""

    replacement = Replacement.CONSENSUS

    def __init__(self, nodes, leader, chance) -> None:
        self.objectors = chance.randrange(len(nodes))
        super().__init__(nodes, leader, chance)
        self._machine = RUNNING_MACHINE.get()
        self.asked: set[int] = set()
        self.proposed_to: set[int] = set()
        self.height = 0
        self.has_handed_over = False

    def dies_before(self, message) -> bool:
        raise NotImplementedError

    def outgoing(self, peer, message):
        if not self.has_misbehaved and self.dies_before(message):
            self.note_fault()
            machine = self._machine
            kill_s = machine.scheduler.now_s + LAST_PACKETS_S
            machine.scheduler.call_at(kill_s, machine.kill, machine.current.pid, signal.SIGKILL)
        if self.has_misbehaved:
            return None
        if isinstance(message, Application) and message.channel is Channel.OPINION:
            self.asked.add(peer)
        if _proposes(message, self.encode(self.batches[0])):
            self.proposed_to.add(peer)
            self.height = message.height
        self.has_handed_over |= is_order_message(message, OrderKind.EXECUTE)
        return message


class DiesWhileAsking(_Dies):
    def dies_before(self, message):
        return bool(self.asked)


class DiesAfterAsking(_Dies):
    def dies_before(self, message):
        return len(self.asked) == len(self.peers)


class DiesWhileProposing(_Dies):
    def dies_before(self, message):
        return self.peers[0] in self.proposed_to or len(self.proposed_to) == len(self.peers) - 1


class DiesAfterProposing(_Dies):
    def dies_before(self, message):
        return len(self.proposed_to) == len(self.peers)


class DiesAfterNotarizing(_Dies):
    """Dies once one peer has its FINALIZE vote or, if it relays the votes, the notarization."""

    _has_told_one = False

    def dies_before(self, message):
        if self._has_told_one:
            return True
        if isinstance(message, Vote):
            self._has_told_one = message.phase is Phase.FINALIZE and message.height == self.height
        elif isinstance(message, CertificateNotice):
            self._has_told_one = message.certificate.index == self.height
        return False


class DiesAfterCommitting(_Dies):
    def dies_before(self, message):
        return is_order_message(message, OrderKind.EXECUTE)


class DiesAfterHandingOver(_Dies):
    def dies_before(self, message):
        return self.has_handed_over


BEHAVIOURS: tuple[type[FaultyLeader], ...] = (
    WithholdsOpinions,
    WithholdsOrders,
    WithholdsExit,
    WithholdsReports,
    ReservesInVain,
    SelectsOpinions,
    OmitsAllVetoes,
    ForgesOpinions,
    ReplaysOpinions,
    Equivocates,
    SwapsBatch,
    FalsifiesBars,
    SkipsSteps,
    RecallsFarStep,
    ExtendsDeadline,
    ExceedsLimits,
    NamesOtherProposer,
    DiesWhileAsking,
    DiesAfterAsking,
    DiesWhileProposing,
    DiesAfterProposing,
    DiesAfterNotarizing,
    DiesAfterCommitting,
    DiesAfterHandingOver,
    SwapsValues,
)
