"""Asks before a takeover that may sell the owner's own holdings, or that goes beyond the bot's permit.

If a session was created without a takeover, as in release 0.4, its owner may have sold the position by hand long ago,
and the balances cannot tell it from the owner's other holdings.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace

from rich.console import Console

from core.commands.asking import can_ask
from core.exchanges.connectors.live_permit import has_permit, permit_files, uncovered_changes
from core.exchanges.connectors.live_venue import holdings_notice, needs_leave
from core.exchanges.connectors.preflight import ExchangeView
from core.model.text.masking import mask_url
from core.orders.takeover.inheritance import Inheritance, Legacy, figure
from core.session.process.consoles import remarks
from core.session.settings import Settings
from core.session.store import SessionError
from core.session.store.takeover import Cession


def confirmed_inheritance(
    settings: Settings, view: ExchangeView, legacies: Sequence[Legacy], *, console: Console
) -> Inheritance:
    """Return the inheritance without the positions that the user declines. Raises ConfigError or SessionError."""
    inheritance = Inheritance(settings, view, legacies)
    if not can_ask():
        for name, symbol, amount in inheritance.unconfirmed:
            inheritance.warn(
                f"if you have sold the {figure(amount)} {symbol} of session {name} by hand, this swarm takes them from "
                "your own holdings. In that case stop it, move its folder away, and start again with --fresh"
            )
        return inheritance
    by_name = {each.name: each for each in legacies}
    for name, symbol, amount in inheritance.unconfirmed:
        question = (
            f"Take over {figure(amount)} {symbol} from session {name}? The swarm may then sell that amount. Answer no "
            "if you have sold that position by hand, or regard it as your own. [yes/no] "
        )
        if not _is_confirmed(question, console):
            by_name[name] = replace(by_name[name], disowned=by_name[name].disowned | {symbol})
    return Inheritance(settings, view, list(by_name.values()))


def keeps_permit(inheritance: Inheritance, cessions: Sequence[Cession], console: Console) -> bool:
    """Return whether the new session gets the permit of a predecessor. Raises SessionError for an invalid answer."""
    settings = inheritance.settings
    holders = [each.session for each in cessions if permit_files(each.session)]
    permitted = [each.settings() for each in holders if has_permit(each, each.settings())]
    if not permitted or not needs_leave(settings):
        return False
    changes = min((uncovered_changes(each, settings) for each in permitted), key=len)
    if not changes:
        remarks(console).print("the bot's permit carries over", style="dim")
        return True
    cause = f"the bot's permit does not cover the new {' and '.join(changes)}"
    question = (
        f"{cause}. Permit orders to {mask_url(settings.venue_address)} without a person until you revoke that, "
        f"where {holdings_notice(settings)}? [yes/no] "
    )
    if can_ask() and _is_confirmed(question, console):
        return True
    inheritance.warn(f"{cause}, so it ends, and the bot does not trade after a reboot; `tradetui permit` signs another")
    return False


def _is_confirmed(question: str, console: Console) -> bool:
    remarks(console).print(question, end="", soft_wrap=True, markup=False)
    answer = sys.stdin.readline().strip().lower()
    if answer not in ("y", "yes", "n", "no"):
        raise SessionError("the answer was neither yes nor no, so nothing was taken over or started")
    return answer in ("y", "yes")
