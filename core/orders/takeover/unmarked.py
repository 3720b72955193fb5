"""Finds the entries that a stopped swarm had committed, although none of its logs marks them as committed yet."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from core.model.orders import OrderRequest
from core.model.state.entries import DecisionBatch, Payload, PayloadError, ReportBatch, decode
from core.model.state.machine import SwarmState
from core.orders.accounting.node_book import NodeBook
from net.consensus.payload_batch import PayloadBatchError, payloads_of
from net.messages import Entry


class Unmarked(NamedTuple):
    """One payload of such an entry."""

    epoch: int
    entry: Entry
    payload: Payload
    after_report: int
    """The number of the last execution report that precedes this payload in the log."""


def unmarked_payloads(state: SwarmState, logs: Sequence[NodeBook], sent: Iterable[OrderRequest]) -> list[Unmarked]:
    """Return the valid payloads that follow `state`, in the log's order. Reports only set `after_report`.

    An entry counts if most `logs` hold it, or if the gateway has accepted one of its orders, which are in `sent`.
    """
    entries = dict(_held_by_most(logs)) | dict(_executed(logs, sent))
    found = []
    after_report = state.last_report
    for index in sorted(each for each in entries if each > state.applied_index):
        epoch, entry = entries[index]
        for payload in _valid_payloads(state, entry):
            if isinstance(payload, ReportBatch):
                after_report = int(payload.reports["sequence"].max(initial=after_report))
                continue
            if isinstance(payload, DecisionBatch):  # The entry with the reports that its plan knew may be lost.
                after_report = max(after_report, payload.last_report or 0)
            found.append(Unmarked(epoch, entry, payload, after_report))
    return found


def _held_by_most(logs: Sequence[NodeBook]) -> Iterator[tuple[int, tuple[int, Entry]]]:
    copies: Counter[tuple[int, int, bytes]] = Counter()
    for log in logs:
        for (epoch, index), entries in log.undecided.items():
            content = (epoch, index, entries[-1].payload)
            copies[content] += 1
            if 2 * copies[content] > len(logs):
                yield index, (epoch, entries[-1])


def _executed(logs: Sequence[NodeBook], sent: Iterable[OrderRequest]) -> Iterator[tuple[int, tuple[int, Entry]]]:
    for request in sent:
        log = next((each for each in logs if each.holds_undecided(request)), None)
        if log is not None:
            yield request.index, (request.epoch, log.undecided[request.epoch, request.index][-1])


def _valid_payloads(state: SwarmState, entry: Entry) -> list[Payload]:
    """Return the entry's payloads, without those that the state machine would ignore."""
    payloads = []
    with contextlib.suppress(PayloadBatchError):
        for content in payloads_of(entry):
            with contextlib.suppress(PayloadError):
                payloads.append(decode(content))
    return [each for each in payloads if state.value_is_valid(each, state.membership, signatures=False)]
