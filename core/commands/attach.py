"""`tradetui attach`: its arguments, and the choice between a local session and a swarm on another machine."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_live_flag, add_number, add_trust_flag
from core.commands.session_argument import RUNNING, add_session_argument, session_directory
from core.session.settings import ConfigError

if TYPE_CHECKING:
    from core.observe.client.place import RemotePlace


def add_attach_command(
    commands: Commands,
    open_local: Callable[[argparse.Namespace, Console], int],
    open_remote: Callable[[RemotePlace, bool, Console], int],
) -> None:
    """Add `tradetui attach`. The caller supplies the functions that open the monitor, as `core` cannot import `tui`."""

    def run(arguments: argparse.Namespace, console: Console) -> int:
        place = remote_place(arguments)
        return open_local(arguments, console) if place is None else open_remote(place, arguments.read_only, console)

    attach = add_command(
        commands,
        "attach",
        "open the monitor on a running swarm, or restart a stopped one",
        example="tradetui attach desk --read-only",
    )
    add_place_arguments(attach)
    attach.add_argument(
        "--read-only", action="store_true", help="open the monitor read-only, so that it cannot change the swarm"
    )
    add_live_flag(attach)
    add_trust_flag(attach)
    attach.set_defaults(run=run)


def add_place_arguments(attach: argparse.ArgumentParser) -> None:
    add_remote_flags(attach)
    add_session_argument(attach, RUNNING, word=False)


def add_remote_flags(attach: argparse.ArgumentParser) -> None:
    attach.add_argument(
        "address",
        nargs="?",
        metavar="SESSION|HOST:PORT",
        help="what to attach to: a session on this machine, or the address of a node on another machine",
    )
    attach.add_argument(
        "--roster",
        type=Path,
        metavar="FILE",
        help="when attaching to HOST:PORT: the swarm's roster.toml, which lists its members",
    )
    attach.add_argument(
        "--key",
        type=Path,
        metavar="FILE",
        help="when attaching to HOST:PORT: this monitor's private key file; the roster assigns the key its role",
    )
    add_number(
        attach,
        "--node N",
        None,
        "when attaching to HOST:PORT: the number of that node, if the roster lists the node at another address",
    )


def remote_place(arguments: argparse.Namespace) -> RemotePlace | None:
    """Return the remote swarm that the arguments name, or None if they name a local session.

    A local session's directory, if given, is stored in `arguments.session`. Raises SessionError, or ConfigError for
    incompatible flags.
    """
    word = arguments.address
    if word is not None and arguments.session is None and (":" not in word or session_directory(word).exists()):
        arguments.session, arguments.address = session_directory(word), None
    if arguments.address is None:
        for name in ("roster", "key", "node"):
            if getattr(arguments, name) is not None:
                raise ConfigError(f"--{name} can only be used with HOST:PORT, the address of a node to attach to")
        return None
    if arguments.session is not None:
        raise ConfigError("--session names a local session; give either --session or HOST:PORT")
    if arguments.roster is None or arguments.key is None:
        raise ConfigError(
            "attaching to HOST:PORT needs --roster FILE and --key FILE to authenticate the nodes and this monitor"
        )
    from core.observe.client.place import RemotePlace

    return RemotePlace(arguments.address, arguments.roster, arguments.key, arguments.node)
