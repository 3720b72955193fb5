"""`tradetui join`: reads an invitation, and prints this host's request to join."""

from __future__ import annotations

import argparse
import contextlib
import sys
from pathlib import Path

from rich.console import Console

from core.commands.hosts.common import check_fingerprint, say
from core.commands.hosts.joining import accept, ask_to_join, check_address, host_settings, own_names
from core.session.home import sessions_root
from core.session.hosts.invitation import INVITATION_BYTES_MAX, decode_invitation, fingerprint
from core.session.hosts.own_keys import store_listen_address
from core.session.settings import ConfigError
from core.session.store import Session
from core.session.store.use import is_in_use


def run_join(arguments: argparse.Namespace, console: Console) -> int:
    role = arguments.role
    address = arguments.address
    if arguments.file == "-" and sys.stdin.isatty():
        raise ConfigError("an invitation cannot pass through a terminal; pipe it from `tradetui invite`, with `ssh -T`")
    with contextlib.nullcontext(sys.stdin.buffer) if arguments.file == "-" else open(arguments.file, "rb") as file:
        invitation, seal = decode_invitation(file.read(INVITATION_BYTES_MAX))
    say(f"invitation fingerprint {fingerprint(seal.digest)} (swarm {invitation.swarm})")
    check_fingerprint("invitation", seal.digest, arguments.fingerprint)
    if any("=" not in each for each in arguments.set):
        raise ConfigError("--set needs NAME=VALUE, such as --set http_port=9100")
    given = dict(each.split("=", 1) for each in arguments.set)
    given |= {name: value for name in ("venue_keys", "on_alert") if (value := getattr(arguments, name)) is not None}
    session = Session((arguments.session or sessions_root() / invitation.swarm).resolve())
    check_address(role, address, arguments.listen, is_running=is_in_use(session.directory))
    own = host_settings(invitation, arguments.config, given)
    accept(session, invitation, seal, role, own, say, project=arguments.project or Path())
    if role:
        store_listen_address(session, role, arguments.listen)
        print(ask_to_join(session, role, address, seal, say, new_key=arguments.new_key), flush=True)
    elif names := own_names(session):
        say(f"this host is {' and '.join(names)} of swarm {invitation.swarm}")
    else:
        raise ConfigError(
            "this host is not a member; join with --role, and pass the request to `tradetui admit`"
            if invitation.is_founded
            else "the invitation is from before the swarm was founded; write one with `tradetui invite --found`"
        )
    return 0
