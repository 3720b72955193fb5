"""Reports the conditions of this machine that slow a swarm down without stopping it."""

from __future__ import annotations

import logging

from core.model.records import Severity
from core.session.store import Session
from kernels import cache
from net.transport.loopback import loopback
from net.transport.loopback_probe import delivers_large_datagrams, fallback_warning


def report_damaged_cache(session: Session) -> None:
    """Warn on standard error and in the session's events if damaged kernels must be compiled again."""
    has_warned = cache.remove_damaged()
    if not cache.awaits_repair():
        return
    session.add_event(Severity.WARNING, "session", cache.DAMAGE_WARNING)
    # The early supervisor may have found the damage first, and its output goes only to its log.
    if not has_warned:
        logging.getLogger("tradetui").warning(cache.DAMAGE_WARNING)


def report_small_datagrams(session: Session) -> None:
    """Warn on standard error and in the session's events if loopback loses large datagrams."""
    if not session.is_spread() and not delivers_large_datagrams(loopback()):
        session.add_event(Severity.WARNING, "session", fallback_warning(loopback()))
