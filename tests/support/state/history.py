"""Random histories of log entries, applied to the replicated state."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import numpy as np

from core.model.proposals import Side, Veto
from core.model.records import OrderState
from core.model.state.entries import REPORT_DTYPE, REPORT_STATES, ReportBatch, encode_decisions, encode_reports
from core.model.state.machine import SwarmState
from core.model.toggles import BASELINE, OPTIMISED, Consensus, Serialization
from net.consensus.certificate import entry_digest, signed_bytes
from net.consensus.epoch import SwitchOrder, encode_switch
from net.consensus.membership import Member, Membership
from net.consensus.payload_batch import encode_payloads
from net.messages import ENDS_EPOCH, Certificate, Committed, Entry, EntryKind, Mode, Phase
from tests.support.state.machine import CONTEXT, KEYS, batch, change_to, make_state, proposals, toggles_payload

PARENT = b"p" * 32


class Log:
    """A random log, entry by entry, as two nodes see it: the leader with signatures, a follower of Raft without."""

    def __init__(self, seed: int, mode: Mode) -> None:
        self.random = Random(seed)
        self.mode = mode
        self.state = make_state()
        self.sequence = 0
        self.epoch = 1
        self._ends = False

    def next_entry(self, content: tuple[EntryKind, bytes] | None = None) -> Entry:
        self.epoch += self._ends
        kind, payload = content or self._content()
        self._ends = kind in ENDS_EPOCH
        return Entry(self.state.applied_index + 1, 3, kind, payload)

    def _content(self) -> tuple[EntryKind, bytes]:
        draw = self.random.random()
        if draw < 0.02:
            mode = Mode.RAFT if self.state.toggles.consensus is Consensus.BFT else Mode.BFT
            return EntryKind.SWITCH, encode_switch(SwitchOrder(mode, 200, bytes(64)), 0)
        if draw < 0.05:
            return EntryKind.NOOP, b""
        if draw < 0.10:
            signed_ns, toggles = self.random.randrange(1, 1000), self.random.choice([BASELINE, OPTIMISED])
            return EntryKind.DATA, toggles_payload(toggles, signed_ns)
        if draw < 0.13:
            keys = [KEYS[node].verify_key.encode() for node in range(4)]
            spare = Member(9, bytes(self.random.randbytes(32)), voter=False, incarnation=self.random.randbytes(16))
            return EntryKind.MEMBERSHIP, change_to(
                Membership((*(Member(node, key) for node, key in enumerate(keys)), spare))
            )
        if draw < 0.16:
            return EntryKind.DATA, self.random.randbytes(5)
        if draw < 0.26:
            return EntryKind.BATCH, encode_payloads([self._decisions() for _ in range(self.random.randrange(1, 4))])
        if draw < 0.45 and self.state.open_decisions:
            return EntryKind.DATA, self._reports()
        return EntryKind.DATA, self._decisions()

    def _decisions(self) -> bytes:
        step = self.state.cycles_done
        rows = []
        for instrument, price in ((0, 5000), (1, 900)):
            side = self.random.choice(list(Side))
            lots = 0 if side is Side.HOLD else self.random.randrange(1, 60)
            rows.append((instrument, side, lots, price + self.random.randrange(-20, 20)))
        some = proposals(step, *rows[: self.random.randrange(1, 3)])
        vetoes = {0: Veto.MEMORY} if self.random.random() < 0.1 else None
        index, stated = self.state.judge_limits(some)
        decided = replace(batch(some, vetoes), judged_index=index, limit_vetoes=stated)
        return encode_decisions(decided, self.random.choice(list(Serialization)))

    def _reports(self) -> bytes:
        rows = []
        for name, decision in list(self.state.open_decisions.items())[: self.random.randrange(1, 4)]:
            self.sequence += 1
            state = self.random.choice([OrderState.PARTIALLY_FILLED, OrderState.FILLED, OrderState.EXPIRED])
            quantity = 0 if state is OrderState.EXPIRED else self.random.randrange(1, decision.quantity + 1)
            price = decision.limit_price if quantity else 0
            rows.append((self.sequence, self.sequence, quantity, price, 3, name.encode(), REPORT_STATES.index(state)))
        return encode_reports(ReportBatch(np.array(rows, REPORT_DTYPE), bytes(64)), Serialization.CAPNP)

    def seen_by(self, entry: Entry, signers: tuple[int, ...], term: int, phase: Phase = Phase.FINALIZE) -> Committed:
        digest = entry_digest(PARENT, entry)
        signed = signed_bytes(CONTEXT, phase, term, entry.index, digest)
        signatures = tuple(KEYS[node].sign(signed).signature for node in signers)
        proof = Certificate(
            self.mode, self.epoch, CONTEXT, phase, term, entry.index, PARENT, digest, signers, signatures
        )
        return Committed(self.epoch, entry, proof)


def history(seed: int, mode: Mode, entries: int, signers: tuple[int, ...], phase: Phase = Phase.FINALIZE) -> SwarmState:
    log = Log(seed, mode)
    for _ in range(entries):
        log.state.apply(log.seen_by(log.next_entry(), signers, 3, phase))
    return log.state
