"""Runs a swarm on one-second bars, and reads each step's fills and rounds from the exchange's journal and the log.

Both are read after the swarm has stopped, so the measurement takes no CPU time from it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from core.exchanges.local.events import VenueEvent
from core.exchanges.local.journal import journal_path, read_events
from core.lab.bench.harness import scratch
from core.lab.bench.installation import Installation
from core.lab.bench.latency.measure import OpenVenue, running_client, sleep_until_middle_of, swarm_client
from core.lab.bench.speed.fills import fill_times_ms
from core.node.step_order import batch_in
from core.orders.accounting.node_book import NodeBook, replay_node
from core.session.store import Session, SessionError
from core.session.store.market import live_market
from net.consensus.payload_batch import payloads_of

SYMBOLS: Final = 4
WARM_UP_BARS: Final = 3
"""Number of bars, starting with that of the first order, that are excluded. A leader's first step takes two rounds."""


@dataclass(frozen=True, slots=True)
class LiveStep:
    """What a swarm did after the close of one bar."""

    fills_ms: list[float]
    """Time from the close to the last trade, for each order that traded."""
    took_one_round: bool
    """False also if the step was missed."""


async def measure_steps(
    installation: Installation, settings: Mapping[str, object], *, bars: int, open_venue: OpenVenue
) -> list[LiveStep]:
    """Let a fresh swarm trade `bars` bars after its warm-up. Raises SessionError."""
    client = swarm_client(installation, strategy="resizing.py", symbols=SYMBOLS, settings=settings)
    with scratch() as folder:
        async with running_client(client, folder, open_venue) as (venue, first_order_bar):
            first_bar = first_order_bar + WARM_UP_BARS
            await sleep_until_middle_of(first_bar + bars)
        session = Session(folder / "session")
        first_step = live_market(session).step_at(first_bar * 1_000) - 1  # It closes when `first_bar` opens.
        events = read_events(journal_path(venue.settings.directory))
        return read_steps(session, events, range(first_step, first_step + bars))


def read_steps(session: Session, events: Iterable[VenueEvent], steps: range) -> list[LiveStep]:
    """Return the `steps` of a stopped live session, given the exchange's `events`. Raises SessionError."""
    books = [replay_node(session, node) for node in range(session.settings().nodes)]
    book = max(books, key=lambda each: each.state.applied_index)
    if book.base_index:
        raise SessionError("cannot count the rounds, because the log was compacted; use the default settings")
    market = live_market(session)
    fills_ms: dict[int, list[float]] = defaultdict(list)
    for order, time_ms in fill_times_ms(events):
        # The time of a fill does not identify its step: on a busy machine, it can come after the next close.
        if decision := book.decisions.get(order.client_order_id):
            step = decision.batch().step
            fills_ms[step].append(time_ms - market.opening_ms(step + 1))
    in_one_round = _steps_in_one_round(book)
    return [LiveStep(fills_ms[step], step in in_one_round) for step in steps]


def _steps_in_one_round(book: NodeBook) -> set[int]:
    """Return the steps whose batches were all committed without opinions."""
    found = (batch_in(payload) for _, entry in book.entries.values() for payload in payloads_of(entry))
    batches = [batch for batch in found if batch is not None and batch.decides_step]
    return {batch.step for batch in batches} - {batch.step for batch in batches if batch.opinions}
