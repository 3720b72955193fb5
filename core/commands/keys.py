"""`tradetui keys`: creates keys, shows public keys, and shows or changes a roster."""

from __future__ import annotations

import argparse
import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table

from core.commands.arguments import Commands, add_command, add_number
from core.model.text.formats import TimeForm, format_time
from core.session.process.consoles import remarks
from core.session.settings import ConfigError

if TYPE_CHECKING:
    from net.identity import Identity, Roster, RosterEntry

ROLES = ("node", "gateway", "operator", "observer")
"""Copy of `net.identity.ROLES`, so that `--help` does not import cryptography."""


def add_keys_command(commands: Commands) -> None:
    keys = add_command(
        commands,
        "keys",
        "create and show identity keys; show and change a swarm's roster, the file that lists its members",
        example="tradetui keys new monitor.key",
    )
    actions = keys.add_subparsers(dest="action", metavar="ACTION", required=True)
    for name, text in (
        ("new", "create an Ed25519 key in a file of mode 0600"),
        ("show", "print the public key of a private key file"),
    ):
        action = add_command(actions, name, text, example=f"tradetui keys {name} monitor.key")
        action.add_argument("file", type=Path, metavar="FILE", help="the private key")
        action.set_defaults(run=_new if name == "new" else _show)
    roster = add_command(
        actions,
        "roster",
        "list the members in a roster file, or edit it with --add and --remove",
        example="tradetui keys roster roster.toml",
    )
    roster.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="the roster file that lists the swarm's members, such as a session's roster.toml",
    )
    roster.add_argument(
        "--add",
        metavar="NAME",
        help="add a member to the roster, with --id, --role and --public-key; replaces any member with the same id",
    )
    add_number(roster, "--id N", None, "with --add: id number of the roster's new member")
    roster.add_argument("--role", choices=ROLES, default="node", help="with --add: role of the roster's new member")
    roster.add_argument(
        "--public-key",
        metavar="HEX",
        help="with --add: the member's public key, 64 hexadecimal digits as `tradetui keys show` prints them",
    )
    roster.add_argument(
        "--address",
        metavar="HOST:PORT",
        help="with --add: address that the member listens on; omit it for a member that only connects",
    )
    roster.add_argument(
        "--expires", metavar="TIME", help="with --add: when the member's key expires, such as 2030-01-01T00:00:00Z"
    )
    add_number(roster, "--remove N", None, "remove the member with this id from the roster")
    roster.set_defaults(run=_roster)


def _new(arguments: argparse.Namespace, console: Console) -> int:
    path: Path = arguments.file
    if path.exists():
        raise ConfigError(
            f"{path} exists; overwriting it would lose the key: remove it yourself or choose another file"
        )
    console.print(_load(path).public_key.hex())
    said = f"{path}: the private key, mode 0600; give others the line above"
    remarks(console).print(said, style="dim")
    return 0


def _show(arguments: argparse.Namespace, console: Console) -> int:
    if not arguments.file.exists():
        raise ConfigError(f"{arguments.file} does not exist; make it with `tradetui keys new {arguments.file}`")
    console.print(_load(arguments.file).public_key.hex())
    return 0


def _load(path: Path) -> Identity:
    from net.identity import Identity

    return Identity.load_or_create(path, 0)


def _roster(arguments: argparse.Namespace, console: Console) -> int:
    from net.identity import Roster

    path: Path = arguments.file
    entries = list(Roster.load(path)) if path.exists() or arguments.add is None else []
    if arguments.remove is not None:
        if arguments.remove not in {entry.id for entry in entries}:
            raise ConfigError(f"{path}: there is no member {arguments.remove} in this roster")
        entries = [entry for entry in entries if entry.id != arguments.remove]
        if not entries:
            raise ConfigError(
                f"{path}: member {arguments.remove} is the last one in the roster and cannot be removed; remove "
                "the file instead"
            )
    if arguments.add is not None:
        fresh = _entry(arguments)
        entries = sorted([entry for entry in entries if entry.id != fresh.id] + [fresh], key=lambda entry: entry.id)
    roster = Roster(entries)
    if arguments.add is not None or arguments.remove is not None:
        roster.save(path)
    console.print(_table(path, roster))
    return 0


def _entry(arguments: argparse.Namespace) -> RosterEntry:
    from net.identity import RosterEntry, parse_address

    if arguments.id is None or arguments.public_key is None:
        raise ConfigError("--add NAME needs --id and --public-key as well")
    try:
        key = bytes.fromhex(arguments.public_key)
    except ValueError:
        raise ConfigError(f"--public-key {arguments.public_key!r} is not hexadecimal") from None
    address = parse_address(arguments.address) if arguments.address else None
    return RosterEntry(arguments.id, arguments.add, arguments.role, key, address, _expires_s(arguments.expires))


def _expires_s(text: str | None) -> float | None:
    if text is None:
        return None
    try:
        moment = datetime.datetime.fromisoformat(text)
    except ValueError:
        raise ConfigError(f"--expires {text!r} is not a time; write 2030-01-01T00:00:00Z") from None
    if moment.tzinfo is None:
        raise ConfigError(f"--expires {text!r} needs an offset from UTC, such as 2030-01-01T00:00:00Z")
    return moment.timestamp()


def _table(path: Path, roster: Roster) -> Table:
    table = Table("id", "name", "role", "address", "expires", "public key", title=str(path), show_edge=False)
    for entry in roster:
        host_port = "" if entry.address is None else "{}:{}".format(*entry.address)
        expires = "" if entry.expires_s is None else format_time(int(entry.expires_s) * 10**9, TimeForm.MINUTE)
        gone = " (expired)" if entry.expired() else ""
        table.add_row(str(entry.id), entry.name, entry.role, host_port, expires + gone, entry.public_key.hex())
    return table
