"""What `tradetui init`, `invite`, `join`, `admit`, `revoke` and `move` share.

The commands pipe into each other, so invitations and requests go to standard output, and remarks to standard error.
"""

from __future__ import annotations

import argparse
from typing import Final

from core.commands.session_argument import add_session_argument
from core.session.process.consoles import PlainConsole
from core.session.settings import ConfigError

ROLES: Final = ("node", "gateway", "recorder", "operator", "observer")


def say(text: str) -> None:
    PlainConsole(stderr=True).print(text, soft_wrap=True)


def add_joined_session_flag(parser: argparse.ArgumentParser) -> None:
    add_session_argument(parser, "the running one, else the one that this host has joined", word=False)


def check_fingerprint(what: str, digest: bytes, expected: str | None) -> None:
    from core.session.hosts.invitation import fingerprint

    if expected is not None and expected.strip().lower() != fingerprint(digest):
        raise ConfigError(f"the {what} has the fingerprint {fingerprint(digest)}, not {expected}; nothing was changed")
