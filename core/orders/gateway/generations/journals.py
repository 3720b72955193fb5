"""Opens the journal when a gateway becomes active: the existing one if it agrees with the log, otherwise a new one."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from core.exchanges.connectors.settings import GatewaySettings
from core.model.records import Severity
from core.model.state.handover import Handover
from core.orders.gateway.journal import OnDamaged, OrderJournal, journal_parts, set_aside
from core.orders.gateway.permit import continues_log
from core.orders.gateway.storage.rows import JOURNAL_NAME, JournalDamagedError

WRITERS_KEPT: Final = 64
"""How many of the latest gateway appointments a journal lists as having written to it."""


def open_journal(
    settings: GatewaySettings,
    handover: Handover,
    event: Callable[[Severity, str], None],
    *,
    on_error: Callable[[str], None],
    on_damaged: OnDamaged,
) -> OrderJournal:
    """Return a journal that continues the log's execution reports. An unusable journal is moved, never deleted."""
    open_or_create = partial(
        OrderJournal, settings.directory, settings.synchronous, on_error=on_error, on_damaged=on_damaged
    )
    journal = _usable(settings, handover, event, open_or_create)
    if journal is None:
        journal = open_or_create()
        last_ids = [each.up_to_id for each in handover.booked_trades] or handover.last_trade_ids
        seen = {instrument: trade_id for instrument, trade_id in enumerate(last_ids) if trade_id}
        journal.write(seen_trades=seen, values={"reports_before": handover.last_report})
    generation = handover.generation
    writers = [
        *journal.read_value("generations", []),
        (generation.number, generation.nonce.hex(), handover.last_report),
    ]
    journal.write(values={"generations": writers[-WRITERS_KEPT:]})
    return journal


def _usable(
    settings: GatewaySettings,
    handover: Handover,
    event: Callable[[Severity, str], None],
    open_existing: Callable[[], OrderJournal],
) -> OrderJournal | None:
    if not (settings.directory / JOURNAL_NAME).exists():
        if journal_parts(settings.directory):
            folder = set_aside(settings.directory)
            event(
                Severity.WARNING,
                f"the order journal {JOURNAL_NAME} is missing. Its remaining files were moved to {folder}",
            )
        return None
    try:
        journal = open_existing()
    except JournalDamagedError as error:
        folder = set_aside(settings.directory)
        event(
            Severity.ERROR,
            f"{error}. The order journal was moved to {folder}; the gateway continues from the swarm's positions and "
            "open orders",
        )
        return None
    writers = journal.read_value("generations", [])
    if continues_log(handover, bytes.fromhex(writers[-1][1]) if writers else b"", journal.last_sequence()):
        return journal
    journal.close()
    folder = set_aside(settings.directory, "replaced")
    event(
        Severity.WARNING,
        "the order journal is older than the swarm's log, because another gateway was active or a backup was "
        f"restored. The journal was moved to {folder}; the gateway continues from the swarm's positions and open "
        "orders",
    )
    return None
