"""`tradetui attach`: which swarm, here or on another machine, and as whom."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

from core.commands.session_argument import RUNNING, add_session_argument, session_directory
from core.runtime.settings import ConfigError

if TYPE_CHECKING:
    from core.client.place import RemotePlace


def add_place_arguments(attach: argparse.ArgumentParser) -> None:
    """A session of this machine, or what says where a swarm of another one is."""
    add_remote_flags(attach)
    add_session_argument(attach, RUNNING, word=False)


def add_trust_flag(parser: argparse.ArgumentParser) -> None:
    """Add `--trust` to a command that may restart a stopped session."""
    parser.add_argument(
        "--trust",
        action="store_true",
        default=argparse.SUPPRESS,  # A sub-command's default would undo the flag given before it.
        help="restart a session from elsewhere without asking, although it runs its own code or contacts its addresses",
    )


def add_remote_flags(attach: argparse.ArgumentParser) -> None:
    """What says where a swarm of another machine is, and who asks."""
    attach.add_argument(
        "address",
        nargs="?",
        metavar="SESSION|HOST:PORT",
        help="a session on this machine, or a node of a swarm on another",
    )
    attach.add_argument("--roster", type=Path, metavar="FILE", help="with HOST:PORT: the swarm's roster.toml")
    attach.add_argument(
        "--key", type=Path, metavar="FILE", help="with HOST:PORT: this monitor's key; the roster says what it may do"
    )
    attach.add_argument(
        "--node", type=int, metavar="N", help="with HOST:PORT: which node that is, if the roster lists another address"
    )


def remote_place(arguments: argparse.Namespace) -> RemotePlace | None:
    """None where the swarm is of this machine; `arguments.session` is its directory then, where one was named.

    Raises ConfigError for flags that do not go together, SessionError.
    """
    word = arguments.address
    if word is not None and arguments.session is None and (":" not in word or session_directory(word).exists()):
        arguments.session, arguments.address = session_directory(word), None
    if arguments.address is None:
        for name in ("roster", "key", "node"):
            if getattr(arguments, name) is not None:
                raise ConfigError(f"--{name} goes with HOST:PORT")
        return None
    if arguments.session is not None:
        raise ConfigError("--session is of this machine; give it or HOST:PORT")
    if arguments.roster is None or arguments.key is None:
        raise ConfigError("HOST:PORT needs --roster FILE and --key FILE: who the nodes are, and who asks")
    from core.client.place import RemotePlace

    return RemotePlace(arguments.address, arguments.roster, arguments.key, arguments.node)
