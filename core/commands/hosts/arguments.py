"""Arguments and handlers of `tradetui init`, `invite`, `join`, `admit`, `revoke` and `move`.

The commands pipe into each other, so invitations and requests go to standard output, and remarks to standard error.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.arguments import Commands, add_new_session_flag, add_number
from core.commands.session_argument import add_session_argument, running_session
from core.commands.settings_flags import add_settings_flags, settings_of
from core.runtime.consoles import PlainConsole
from core.runtime.home import sessions_root
from core.runtime.settings import ConfigError

if TYPE_CHECKING:
    from core.runtime.hosts.request import JoinRequest
    from core.runtime.session import Session

ROLES: Final = ("node", "gateway", "recorder", "operator", "observer")
_LINE_CHARACTERS_MAX: Final = 4_096
_LINES_MAX: Final = 1_000
"""Most lines to search for a join request, which may follow a login banner."""
NEXT_STEPS = """\
Admit {nodes} nodes, a gateway and any further hosts, each with its own role and address:
  tradetui invite | ssh HOST tradetui join - --role node --address HOST:PORT | tradetui admit -
Admit a second operator too (--role operator): if this machine is lost, nobody else can control the swarm.
Then, for each host:
  tradetui invite --found | ssh HOST tradetui join -
  ssh HOST tradetui start"""


def say(text: str) -> None:
    PlainConsole(stderr=True).print(text, highlight=False, markup=False, soft_wrap=True)


def add_init_command(commands: Commands) -> None:
    init = commands.add_parser("init", help="create a swarm for several hosts, and its first operator; trades nothing")
    init.add_argument("name", nargs="?", default="swarm", metavar="NAME", help="name of the swarm; default: swarm")
    add_new_session_flag(init, "the session's")
    add_settings_flags(init)
    init.set_defaults(run=_init)


def _init(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.founding import init_swarm
    from core.gateway.adapters.live_venue import why_kept_here
    from core.launch.preflight import check_new_session
    from core.launch.start import reads_account, take_from_exchange
    from core.strategy.trial.patience import Patience

    name = arguments.name
    if "/" in name or name.startswith(".") or not name.isprintable() or not name:
        raise ConfigError(f"{name!r} cannot name a swarm; use a word such as desk, or give a folder with --session")
    settings = settings_of(arguments)
    if reason := why_kept_here(settings):
        raise ConfigError(reason)
    traded, readiness = check_new_session(settings, Patience(say), describe=say)
    for text in readiness.accept():
        say(text)
    settings, traded = take_from_exchange(settings, traded, say)
    if reads_account(settings):
        from core.takeover.account import warn_of_positions

        warn_of_positions(settings, traded, say)
    session = init_swarm(settings, arguments.session or sessions_root() / name, traded)
    console.print(f"created {session.directory} with the key of operator-0", highlight=False, markup=False)
    say(NEXT_STEPS.format(nodes=settings.nodes))
    return 0


def add_host_commands(commands: Commands) -> None:
    invite = commands.add_parser("invite", help="write the invitation, a file without secrets, from which hosts join")
    invite.add_argument("--output", type=Path, metavar="FILE", help="write to this file; default: standard output")
    invite.add_argument("--found", action="store_true", help="make the hosts admitted so far the swarm's first members")
    invite.set_defaults(run=_invite)

    join = commands.add_parser("join", help="create this host's key from an invitation, and print its request to join")
    join.add_argument("file", metavar="FILE", help="the invitation; - reads standard input")
    join.add_argument("--role", choices=ROLES, default="", help="what to join as; without it, only update the members")
    join.add_argument("--address", default="", metavar="HOST:PORT", help="UDP address at which the others reach it")
    join.add_argument("--listen", default="", metavar="HOST:PORT", help="local address, if it differs, as behind NAT")
    join.add_argument("--fingerprint", metavar="TEXT", help="refuse an invitation that has another fingerprint")
    join.add_argument("--new-key", action="store_true", help="join as a new member although this host is one already")
    add_new_session_flag(join, "the session's")
    join.add_argument("--config", type=Path, metavar="FILE", help="TOML file with this host's own settings and secrets")
    join.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="one of this host's settings")
    join.add_argument("--venue-keys", metavar="FILE", help="for a gateway: this host's file with the venue's keys")
    join.add_argument("--on-alert", metavar="COMMAND|URL", help="for a recorder: where this host sends alerts")
    join.set_defaults(run=_join)

    admit = commands.add_parser("admit", help="sign a host's request to join, which makes it a member")
    admit.add_argument(
        "request",
        metavar="REQUEST",
        help="the line that `join` printed, a file with it, or - for standard input; or a member's name, to complete "
        "an interrupted admission",
    )
    admit.add_argument("--role", choices=ROLES, help="admit without asking if the request is for this role")
    admit.add_argument("--fingerprint", metavar="TEXT", help="admit without asking if the request has this fingerprint")
    admit.add_argument("--replace", default="", metavar="NAME", help="revoke this member once the new one is ready")
    add_number(admit, "--wait SECONDS", 120.0, "time for the member to catch up; default: 120")
    admit.set_defaults(run=_admit)

    revoke = commands.add_parser("revoke", help="remove a member from the swarm and cut off its key")
    revoke.set_defaults(run=_revoke)
    move = commands.add_parser("move", help="give a node or gateway another address")
    move.set_defaults(run=_move)
    for parser in (revoke, move):
        parser.add_argument("name", metavar="NAME", help="the member's name, such as node-2")
    move.add_argument("address", metavar="HOST:PORT", help="the member's new UDP address")
    for parser in (invite, admit, revoke, move):
        add_session_argument(parser, "the running one, else the one that this host has joined", word=False)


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


def _join(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.joining import accept, ask_to_join, check_address, host_settings, own_names
    from core.runtime.hosts.invitation import INVITATION_BYTES_MAX, decode_invitation, fingerprint
    from core.runtime.hosts.own_keys import store_listen_address
    from core.runtime.session import Session
    from core.runtime.session.use import is_in_use

    role, address = arguments.role, arguments.address
    if arguments.file == "-" and sys.stdin.isatty():
        raise ConfigError("an invitation cannot pass through a terminal; pipe it from `tradetui invite`, with `ssh -T`")
    with contextlib.nullcontext(sys.stdin.buffer) if arguments.file == "-" else open(arguments.file, "rb") as file:
        invitation, seal = decode_invitation(file.read(INVITATION_BYTES_MAX))
    say(f"invitation fingerprint {fingerprint(seal.digest)} (swarm {invitation.swarm})")
    _check_fingerprint("invitation", seal.digest, arguments.fingerprint)
    if any("=" not in each for each in arguments.set):
        raise ConfigError("--set needs NAME=VALUE, such as --set http_port=9100")
    given = dict(each.split("=", 1) for each in arguments.set)
    given |= {name: value for name in ("venue_keys", "on_alert") if (value := getattr(arguments, name)) is not None}
    session = Session((arguments.session or sessions_root() / invitation.swarm).resolve())
    check_address(role, address, arguments.listen, is_running=is_in_use(session.directory))
    accept(session, invitation, seal, role, host_settings(invitation, arguments.config, given), say)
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


def _check_fingerprint(what: str, digest: bytes, expected: str | None) -> None:
    from core.runtime.hosts.invitation import fingerprint

    if expected is not None and expected.strip().lower() != fingerprint(digest):
        raise ConfigError(f"the {what} has the fingerprint {fingerprint(digest)}, not {expected}; nothing was changed")


def _admit(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.admitting import admit
    from core.runtime.hosts.admission import member_text

    wanted = _read_request(arguments.request)
    session = running_session(arguments.session)
    if not isinstance(wanted, str):
        _confirm(wanted, arguments)
    entry = asyncio.run(admit(session, wanted, arguments.replace, arguments.wait, say))
    revoked = f"; revoked {arguments.replace}" if arguments.replace else ""
    console.print(f"admitted {member_text(entry)}{revoked}", highlight=False, markup=False)
    _advise_after_revoking(session, arguments.replace)
    return 0


def _read_request(source: str) -> JoinRequest | str:
    """Read a join request from `source`: the request itself, a file, or `-` for standard input.

    Any other `source` is taken to be a member's name, and is returned unchanged.
    """
    from core.runtime.hosts.request import PREFIX, decode_request

    if source.startswith(PREFIX):
        return decode_request(source)
    if source != "-" and "/" not in source and not Path(source).is_file():
        return source
    # Read line by line, because the command that printed the request may keep running.
    with contextlib.nullcontext(sys.stdin.buffer) if source == "-" else open(source, "rb") as file:
        for _ in range(_LINES_MAX):
            line = file.readline(_LINE_CHARACTERS_MAX).decode(errors="replace")
            if found := re.search(rf"{PREFIX}[\w=-]*", line):  # A banner may lack its final newline.
                return decode_request(found[0])
    place = "standard input" if source == "-" else source
    raise ConfigError(f"{place} holds no request to join; `tradetui join --role ROLE` prints one if it succeeds")


def _confirm(request: JoinRequest, arguments: argparse.Namespace) -> None:
    """Require the operator's confirmation, by flag or at a prompt, because the joining host chose its own role."""
    from core.runtime.hosts.invitation import fingerprint

    what = f"{request.role} at {request.address[:300]}" if request.address else request.role
    say(f"request fingerprint {fingerprint(request.digest)} ({what})")
    _check_fingerprint("request", request.digest, arguments.fingerprint)
    if arguments.role not in (None, request.role):
        raise ConfigError(f"the host asks for the role {request.role}, not {arguments.role}; nothing was changed")
    if arguments.role or arguments.fingerprint:
        return
    try:
        with open("/dev/tty", encoding="utf-8") as terminal:
            say(f"Admit this {request.role}? Type yes if the host shows the same fingerprint.")
            answer = terminal.readline()
    except OSError:
        raise ConfigError("there is no terminal to confirm the request on; add --role or --fingerprint") from None
    if answer.strip().lower() not in ("y", "yes"):
        raise ConfigError("the request was not confirmed; nothing was changed")


def _revoke(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.admitting import revoke

    session = running_session(arguments.session)
    asyncio.run(revoke(session, arguments.name))
    console.print(f"revoked {arguments.name}", highlight=False, markup=False)
    _advise_after_revoking(session, arguments.name)
    return 0


def _advise_after_revoking(session: Session, revoked: str) -> None:
    from core.commands.hosts.founding import known_members
    from core.gateway.adapters.live_venue import needs_leave

    if revoked.startswith("gateway"):
        say(f"{revoked} may still hold the venue's keys; if its host is not yours any more, revoke them at the venue")
    if revoked.startswith("operator") and needs_leave(session.settings()):
        say(
            f"a gateway whose only permit is from {revoked} stops within seconds; sign another with `tradetui permit`, "
            "and pass it to `tradetui start --permit` or `tradetui service --start --permit` on each gateway's host"
        )
    if revoked.startswith("operator") and len(known_members(session).roster.of_role("operator")) == 1:
        say("only one operator is left; admit another, or losing that machine leaves nobody to control the swarm")


def _move(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.hosts.admitting import move
    from core.runtime.hosts.admission import member_text

    entry = asyncio.run(move(running_session(arguments.session), arguments.name, arguments.address))
    console.print(f"moved {member_text(entry)}", highlight=False, markup=False)
    return 0
