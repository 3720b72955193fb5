"""Sends the alerts that the recorder cannot send, because it is ending or has died.

A supervisor reports its swarm's end once all members have exited. If the supervisor is gone, the first member to finish
its own shutdown does so, or `tradetui run`. Any surviving process is therefore enough.
"""

from __future__ import annotations

import contextlib
import socket
from functools import partial
from typing import Final

from core.model.records import Severity
from core.observe.client.alerts import Alert
from core.observe.recorder.notify.files import try_lock, wait_for_lock
from core.observe.recorder.notify.sender import SessionAlerter, record_problem, with_holdings
from core.observe.recorder.notify.watch import ENDED
from core.session.left_stops import read_holdings
from core.session.process.waiting import wait_until
from core.session.store import Session
from core.session.store.ending import read_end, record_end
from core.session.store.presence import has_folder

GATEWAY_END_S: Final = 5.0
"""How long a member without a supervisor waits for the final holdings. The gateway may have died too."""
DELIVERY_S: Final = 8.0
"""How long an alert is retried. It is less than a restarted recorder waits for the lock; that one then takes over."""


async def report_end(session: Session, cause: str, *, is_orphan: bool = False) -> None:
    """Record and send that the swarm has ended because of `cause`.

    A process that `is_orphan` has outlived the supervisor. It does nothing if the end was ordered, or is reported.
    """
    turn = try_lock(session, "end") if has_folder(session) else None  # A lost folder has raised its own alert.
    if turn is None:
        return
    with turn:
        if is_orphan and read_end(session) is not None:
            return
        record_end(session, cause)
        is_spread = session.is_spread()
        subject = f"the members on {socket.gethostname()} have ended" if is_spread else "the swarm has ended"
        text = f"{subject}, and nobody ordered it: {cause}"
        session.add_event(Severity.WARNING, "session", text)
        if is_orphan:
            await wait_until(lambda: (left := read_holdings(session)) is None or left.is_final, GATEWAY_END_S)
        text = with_holdings(text, session, is_stopped=not is_spread)
        # A frozen recorder keeps its lock, and must not silence this alert.
        with await wait_for_lock(session) or contextlib.nullcontext():
            await _send(session, Alert(Severity.ERROR, text, ENDED))


async def report_failure(session: Session, name: str, reason: str) -> None:
    """Send an alert that this host's process `name` cannot run, unless a recorder runs here and can report that."""
    lock = try_lock(session) if has_folder(session) else None
    if lock is None:
        return
    host = socket.gethostname()
    effect = "sends no further alerts" if name == "recorder" else "is not restarted"
    text = with_holdings(f"the {name} on {host} has stopped and {effect}: {reason}", session, is_stopped=False)
    with lock:
        await _send(session, Alert(Severity.ERROR, text, f"{name} on {host}"))


async def _send(session: Session, alert: Alert) -> None:
    alerts = SessionAlerter(session, partial(record_problem, session))
    alerter = alerts.alerter
    alerter.tell([alert])
    await wait_until(lambda: not (alerter.sends and alerter.ledger.waiting()), DELIVERY_S)
    await alerts.close()
