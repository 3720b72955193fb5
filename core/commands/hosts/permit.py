"""`tradetui permit`: signs an operator's permission for live trading, which is valid until revoked."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from rich.console import Console

from core.commands.session_argument import bot_chain, newest_session
from core.exchanges.connectors.live_permit import PERMIT_BYTES_MAX, delete_permits, sign_permit, store_permit
from core.exchanges.connectors.live_venue import confirm_live, needs_leave
from core.model.text.masking import mask_url
from core.observe.client.place import LocalPlace
from core.session.process.consoles import remarks
from core.session.registry.swarms import known_swarms
from core.session.settings import ConfigError
from core.session.store import Session
from core.session.store.lineage import leads_to


def take_permit(session: Session, source: str | None) -> None:
    """Store the signed live-trading permission from `--permit`, if any. Raises SessionError, ConfigError or OSError."""
    if source is None:
        return
    if source == "-":
        data = sys.stdin.buffer.read(PERMIT_BYTES_MAX)
    else:
        with Path(source).open("rb") as file:
            data = file.read(PERMIT_BYTES_MAX)
    store_permit(session, session.settings(), data.decode("utf-8-sig", errors="replace"))


def run_permit(arguments: argparse.Namespace, console: Console) -> int:
    chain = bot_chain(newest_session(arguments.session, console), console)
    session = chain[-1]
    if arguments.revoke:
        count = _revoke(chain)
        console.print(f"deleted {count} permit(s) on this host; repeat this on each gateway's host")
        return 0
    settings = session.settings(to_run=True)
    if not needs_leave(settings):
        raise ConfigError("this session's venue is on the gateway's own machine, so it needs no permit")
    place = LocalPlace(session, read_only=False)
    operator, _ = place.open()
    place.close()
    confirm_live(settings, True, _ask)
    permit = sign_permit(session, settings, operator)
    store_permit(session, settings, permit)
    console.file.write(permit + "\n")
    text = (
        f"orders to {mask_url(settings.venue_address)} are permitted until you run `tradetui permit --revoke`; for a"
        " gateway on another host, pass the printed line to `tradetui start --permit` or `tradetui service --permit`"
    )
    remarks(console).print(text)
    return 0


def _revoke(chain: list[Session]) -> int:
    """Delete the permits of all of the bot's sessions, because a unit would pass an earlier one's on."""
    beside = (Session(file.parent) for file in chain[0].directory.parent.glob("*/session.toml"))
    others = {*beside, *(swarm.session for swarm in known_swarms())}
    earlier = (each for each in others if leads_to(each, chain[-1]))
    return sum(map(delete_permits, (*earlier, *chain)))


def _ask(question: str) -> str:
    """Prompt on standard error, because standard output may be piped to another host."""
    if not sys.stdin.isatty():
        raise ConfigError("`tradetui permit` needs a terminal, where you type the address that orders go to")
    print(question, end="", file=sys.stderr, flush=True)
    return sys.stdin.readline()
