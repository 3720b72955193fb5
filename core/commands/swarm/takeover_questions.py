"""Asks before a takeover that may sell the owner's own holdings.

If a session was created without a takeover, as in release 0.4, its owner may have sold the position by hand long ago,
and the balances cannot tell it from the owner's other holdings.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace

from rich.console import Console

from core.commands.asking import can_ask
from core.exchanges.connectors.preflight import ExchangeView
from core.orders.takeover.inheritance import Inheritance, Legacy, figure
from core.session.process.consoles import remarks
from core.session.settings import Settings
from core.session.store import SessionError


def confirmed_inheritance(
    settings: Settings, view: ExchangeView, legacies: Sequence[Legacy], *, console: Console
) -> Inheritance:
    """Return the inheritance without the positions that the user declines. Raises ConfigError or SessionError."""
    inheritance = Inheritance(settings, view, legacies)
    if not can_ask():
        for name, symbol, amount in inheritance.unconfirmed:
            inheritance.warn(
                f"if you have sold the {figure(amount)} {symbol} of session {name} by hand, this swarm takes them from "
                "your own holdings. In that case stop it, move its folder away, and start again"
            )
        return inheritance
    by_name = {each.name: each for each in legacies}
    for name, symbol, amount in inheritance.unconfirmed:
        if not _is_wanted(f"{figure(amount)} {symbol} from session {name}", console):
            by_name[name] = replace(by_name[name], disowned=by_name[name].disowned | {symbol})
    return Inheritance(settings, view, list(by_name.values()))


def _is_wanted(position: str, console: Console) -> bool:
    question = (
        f"Take over {position}? The swarm may then sell that amount. Answer no if you have sold that position by "
        "hand, or regard it as your own. [yes/no] "
    )
    remarks(console).print(question, end="", soft_wrap=True)
    answer = sys.stdin.readline().strip().lower()
    if answer not in ("y", "yes", "n", "no"):
        raise SessionError("the answer was neither yes nor no, so nothing was taken over or started")
    return answer in ("y", "yes")
