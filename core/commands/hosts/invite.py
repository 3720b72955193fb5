"""`tradetui invite`: writes the invitation from which hosts join, and with `--found` founds the swarm."""

from __future__ import annotations

import argparse
import asyncio
import sys
from pathlib import Path

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.hosts.common import add_joined_session_flag, say
from core.commands.session_argument import running_session
from core.runtime.settings import ConfigError


def add_invite_command(commands: Commands) -> None:
    invite = add_command(
        commands,
        "invite",
        "write the invitation, a file without secrets, from which hosts join",
        example="tradetui invite --output desk.invitation",
    )
    invite.add_argument("--output", type=Path, metavar="FILE", help="write to this file; default: standard output")
    invite.add_argument("--found", action="store_true", help="make the hosts admitted so far the swarm's first members")
    add_joined_session_flag(invite)
    invite.set_defaults(run=_invite)


def _invite(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.founding import found, invite
    from core.runtime.hosts.admission import QUIET_S
    from core.runtime.hosts.invitation import fingerprint, strategy_files
    from core.runtime.project.origin import read_origin
    from net.transport.roster.follower import fetch_changes

    if arguments.output is None and sys.stdout.isatty():
        raise ConfigError("an invitation is a binary file; pipe it to `tradetui join -`, or add --output FILE")
    session = running_session(arguments.session)
    if arguments.found:
        found(session)
    elif session.roster_file.exists():
        asyncio.run(fetch_changes(session.roster_chain(), QUIET_S))
    invitation, data, seal = invite(session)
    say(f"invitation fingerprint {fingerprint(seal.digest)} (swarm {invitation.swarm})")
    included = [name for name, each in invitation.inputs.items() if each.is_included]
    included += ["strategy"] if any(name.startswith("strategy/") for name in invitation.files) else []
    if included:
        say(f"whoever has the invitation can read the files of: {', '.join(included)}")
    for file in strategy_files(session).secrets:
        say(f"{file.relative_to(session.directory)} holds a secret and is left out; put it into each host's session")
    for path in read_origin(session.directory).in_place:
        say(f"the strategy uses {path} in place; each node's host needs its own")
    for name, each in invitation.inputs.items():
        if not each.is_included:
            say(f"`{name}` is too large for an invitation; copy {each.name} to each host")
    if arguments.output is None:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()
    else:
        arguments.output.write_bytes(data)
    return 0
