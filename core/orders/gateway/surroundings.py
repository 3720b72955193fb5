"""Watches a gateway's machine for the loss of its session's folder, and for other swarms on its account."""

from __future__ import annotations

import asyncio
import os
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.records import Severity
from core.model.state.signed_changes import FOLDER_LOST, TradingState
from core.orders.gateway.generations.failover import Failover
from core.orders.gateway.kill_switch import KillSwitch
from core.orders.gateway.monitors import MonitorFeed
from core.session.registry.index import describe, index_folder
from core.session.registry.overlap import find_overlaps
from core.session.registry.swarms import Activity
from core.session.store import Session
from core.session.store.presence import FolderWatch

FOLDER_INTERVAL_S: Final = 1.0
OVERLAP_INTERVAL_S: Final = 10.0
OVERLAPS_NAMED_MAX: Final = 3


async def halt_without_folder(folder: FolderWatch, failover: Failover, switch: KillSwitch, feed: MonitorFeed) -> None:
    """Keep trading halted while the active gateway's journal, and the key that `tradetui kill` needs, are gone."""
    while True:
        await QUIET.sleep(FOLDER_INTERVAL_S)
        may_send = failover.active is not None and feed.trading is not TradingState.HALTED
        if may_send and folder.is_lost():
            switch.pull(FOLDER_LOST)


async def report_overlaps(session: Session, feed: MonitorFeed) -> None:
    """Keep `feed.shared_account` current. Swarms are listed only after one has started, and while an overlap lasts."""
    own = describe(session, os.environ, started_ns=0)
    listed_ns = None
    while own.account is not None:
        changed_ns = _index_changed_ns()
        if feed.shared_account or changed_ns != listed_ns:
            listed_ns = changed_ns
            try:
                overlaps = await asyncio.to_thread(find_overlaps, own.account, own.symbols, session)
            except Exception as error:  # Another session's files must not end this gateway.
                feed.event(Severity.WARNING, f"cannot check for other swarms on this account: {error!r}")
            else:
                _report([each.warning for each in overlaps if each.swarm.activity is Activity.RUNNING], feed)
        await QUIET.sleep(OVERLAP_INTERVAL_S)


def _report(warnings: list[str], feed: MonitorFeed) -> None:
    text = "; ".join(warnings[:OVERLAPS_NAMED_MAX])
    if text == feed.shared_account:
        return
    feed.shared_account = text
    if text:
        feed.event(Severity.WARNING, text)
    else:
        feed.event(Severity.INFO, "the other swarm on this account has stopped")


def _index_changed_ns() -> int:
    try:
        return index_folder().stat().st_mtime_ns
    except OSError:
        return 0
