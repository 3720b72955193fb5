"""The time that the records of a cycle spend on a link with a limited rate, and how much of it the key `s` saves.

A MessagePack map repeats the field names in every row, and a packed layout does not. The constants are rounded from the
built-in agents' cycles on the default market. tests/integration/swarm/test_narrow_link.py compares the resulting
prediction with a swarm.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final

from core.model.records import CycleRecord
from core.model.toggles import Serialization
from net.transport.udp import PLAIN, LinkModel, parse_links

PEER_BYTES_SAVED: Final = 240
"""Bytes per decision that a packed layout saves between the leader and one peer, with the opinions and the reports."""
ENTRY_BYTES_SAVED: Final = 135
"""Bytes per decision that a packed layout saves in the log entry, which each request to the gateway carries."""
PACKED_ENTRY_BYTES: Final = 140


@dataclass(frozen=True, slots=True)
class LinkTimes:
    """Transmission times of a mean cycle. All are 0 if the rate is unlimited."""

    request_ms: float = 0.0
    """Time of one request to the gateway."""
    request_saving_ms: float = 0.0
    """Part of `request_ms` that a packed layout would save."""
    deciding_saving_ms: float = 0.0
    """Time that a packed layout would save between the leader and its peers."""


def slowest_link(setting: object) -> LinkModel:
    """Return the link with the lowest rate in the value of the setting `link`, which a snapshot may lack."""
    if not isinstance(setting, str) or "rate" not in setting:
        return PLAIN
    links = parse_links(setting)
    return min((links.default, *links.pairs.values()), key=lambda link: link.rate_bits_per_s)


def link_times(cycles: Sequence[CycleRecord], configured: LinkModel) -> LinkTimes:
    """Return the times of at least one cycle, on the `configured` link and under the cycles' injected condition."""
    latest = cycles[-1]
    byte_ms = 1e3 * configured.plus(latest.condition.effect.link).transmission_s(1)
    if not byte_ms:
        return LinkTimes()
    decisions = fmean([record.decisions_committed + record.decisions_denied for record in cycles])
    rows_per_entry = decisions if latest.toggles.batching else 1.0
    packed_ms = byte_ms * rows_per_entry * PACKED_ENTRY_BYTES
    if latest.toggles.serialization is not Serialization.MSGPACK:
        return LinkTimes(request_ms=packed_ms)
    # Cap'n Proto's larger envelope costs what it saves on one row.
    saving_rows = max(0.0, rows_per_entry - 1.0)
    request_saving_ms = byte_ms * saving_rows * ENTRY_BYTES_SAVED
    return LinkTimes(
        request_ms=packed_ms + request_saving_ms,
        request_saving_ms=request_saving_ms,
        deciding_saving_ms=byte_ms * saving_rows * PEER_BYTES_SAVED,
    )
