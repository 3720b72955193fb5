"""The arguments of the commands that set up a swarm on several hosts, and start, query and stop it."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Final

from core.commands.arguments import (
    Commands,
    add_command,
    add_live_flag,
    add_new_session_flag,
    add_number,
    add_trust_flag,
    handler,
)
from core.commands.session_argument import NEWEST, add_session_argument
from core.commands.settings_flags import add_settings_flags
from core.session.home import SYSTEM_UNITS
from core.session.process.output_file import output_file

ROLES: Final = ("node", "gateway", "recorder", "operator", "observer")


def add_init_command(commands: Commands) -> None:
    init = add_command(
        commands,
        "init",
        "create a swarm for several hosts, and its first operator; trades nothing",
        example="tradetui init desk --nodes 4",
    )
    init.add_argument("name", nargs="?", default="swarm", metavar="NAME", help="name of the swarm; default: swarm")
    add_new_session_flag(init, "the session's")
    add_settings_flags(init)
    init.set_defaults(run=handler("core.commands.hosts.init:run_init"))


def add_invite_command(commands: Commands) -> None:
    invite = add_command(
        commands,
        "invite",
        "write the invitation from which hosts join; it has the hashes of your strategy's files",
        example="tradetui invite --output desk.invitation",
    )
    invite.add_argument("--output", type=Path, metavar="FILE", help="write to this file; default: standard output")
    invite.add_argument("--found", action="store_true", help="make the hosts admitted so far the swarm's first members")
    _add_joined_session_flag(invite)
    invite.set_defaults(run=handler("core.commands.hosts.invite:run_invite"))


def add_join_command(commands: Commands) -> None:
    join = add_command(
        commands,
        "join",
        "create this host's key from an invitation, and print its request to join",
        example="tradetui join desk.invitation --role node --address n1.example:7000",
    )
    join.add_argument("file", metavar="FILE", help="the invitation; - reads standard input")
    join.add_argument("--role", choices=ROLES, default="", help="what to join as; without it, only update the members")
    join.add_argument("--address", default="", metavar="HOST:PORT", help="UDP address at which the others reach it")
    join.add_argument("--listen", default="", metavar="HOST:PORT", help="local address, if it differs, as behind NAT")
    join.add_argument("--fingerprint", metavar="TEXT", help="refuse an invitation that has another fingerprint")
    join.add_argument("--new-key", action="store_true", help="join as a new member although this host is one already")
    add_new_session_flag(join, "the session's")
    join.add_argument("--config", type=Path, metavar="FILE", help="TOML file with this host's own settings and secrets")
    join.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="one of this host's settings")
    join.add_argument(
        "--project",
        type=Path,
        metavar="DIR",
        help="for a node: the folder with this host's copy of the strategy's files; default: the working folder",
    )
    join.add_argument("--venue-keys", metavar="FILE", help="for a gateway: this host's file with the venue's keys")
    join.add_argument("--on-alert", metavar="COMMAND|URL", help="for a recorder: where this host sends alerts")
    join.set_defaults(run=handler("core.commands.hosts.join:run_join"))


def add_admit_command(commands: Commands) -> None:
    admit = add_command(
        commands,
        "admit",
        "sign a host's request to join, which makes it a member",
        example="tradetui admit request.txt --role node",
    )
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
    _add_joined_session_flag(admit)
    admit.set_defaults(run=handler("core.commands.hosts.admit:run_admit"))


def add_revoke_command(commands: Commands) -> None:
    revoke = add_command(
        commands, "revoke", "remove a member from the swarm and cut off its key", example="tradetui revoke node-2"
    )
    revoke.add_argument("name", metavar="NAME", help="the member's name, such as node-2")
    _add_joined_session_flag(revoke)
    revoke.set_defaults(run=handler("core.commands.hosts.revoke:run_revoke"))


def add_move_command(commands: Commands) -> None:
    move = add_command(
        commands, "move", "give a node or gateway another address", example="tradetui move node-2 n2.example:7000"
    )
    move.add_argument("name", metavar="NAME", help="the member's name, such as node-2")
    move.add_argument("address", metavar="HOST:PORT", help="the member's new UDP address")
    _add_joined_session_flag(move)
    move.set_defaults(run=handler("core.commands.hosts.move:run_move"))


def add_start_command(commands: Commands) -> None:
    start = add_command(
        commands, "start", "start this host's processes of a session in the background", example="tradetui start desk"
    )
    add_session_argument(start, NEWEST)
    start.add_argument("--restart", action="store_true", help="stop the processes first if they are running")
    _add_permit_flag(start)
    add_live_flag(start)
    add_trust_flag(start)
    start.set_defaults(run=handler("core.commands.hosts.start:run_start"))


def add_status_command(commands: Commands) -> None:
    status = add_command(
        commands,
        "status",
        "show each member's state; exit code 0 if the swarm is trading, 1 if not, 3 if that is unknown",
        example="tradetui status --json status.json",
    )
    add_session_argument(status, NEWEST)
    status.add_argument(
        "--json",
        type=output_file,
        nargs="?",
        const=True,
        metavar="FILE",
        help="print JSON instead of the table; with FILE, print the table and write the JSON to that file",
    )
    status.set_defaults(run=handler("core.commands.hosts.status:run_status"))


def add_stop_command(commands: Commands) -> None:
    stop = add_command(
        commands,
        "stop",
        "stop a running swarm, on all its hosts, or a profiled program by name; positions stay open",
        example="tradetui stop desk",
    )
    add_session_argument(stop)
    stop.add_argument(
        "--local", action="store_true", help="for a swarm on several hosts: stop only what `start` runs on this host"
    )
    stop.set_defaults(run=handler("core.commands.hosts.stop:run_stop"))


def add_service_command(commands: Commands) -> None:
    service = add_command(
        commands,
        "service",
        "write systemd units that run this host's processes of a bot or a session",
        example="tradetui service desk --output units",
    )
    add_session_argument(service, NEWEST)
    either = service.add_mutually_exclusive_group()
    either.add_argument("--start", action="store_true", help="also enable the units, and start or restart them")
    either.add_argument(
        "--output", type=Path, default=SYSTEM_UNITS, metavar="DIR", help=f"write the units here, not to {SYSTEM_UNITS}"
    )
    service.add_argument(
        "--health",
        metavar="HOST:PORT",
        help="serve /healthz and /readyz: the first member at this port, each further one at the next port",
    )
    _add_permit_flag(service)
    service.set_defaults(run=handler("core.commands.hosts.service:run_service"))


def add_permit_command(commands: Commands) -> None:
    permit = add_command(
        commands,
        "permit",
        "allow live trading until revoked, so that a gateway can start without a person",
        example="tradetui permit desk",
    )
    add_session_argument(permit, NEWEST)
    permit.add_argument(
        "--revoke",
        action="store_true",
        help="delete the bot's permits here; a gateway that relies on them stops",
    )
    permit.set_defaults(run=handler("core.commands.hosts.permit:run_permit"))


def _add_permit_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--permit",
        metavar="FILE",
        help="store the permission for live trading that `tradetui permit` printed; - reads standard input",
    )


def _add_joined_session_flag(parser: argparse.ArgumentParser) -> None:
    add_session_argument(parser, "the running one, else the one that this host has joined", word=False)
