"""What `tradetui init`, `invite`, `join`, `admit`, `revoke` and `move` share.

The commands pipe into each other, so invitations and requests go to standard output, and remarks to standard error.
"""

from __future__ import annotations

from core.session.hosts.invitation import fingerprint
from core.session.process.consoles import PlainConsole
from core.session.settings import ConfigError


def say(text: str) -> None:
    PlainConsole(stderr=True).print(text, soft_wrap=True)


def check_fingerprint(what: str, digest: bytes, expected: str | None) -> None:
    if expected is not None and expected.strip().lower() != fingerprint(digest):
        raise ConfigError(f"the {what} has the fingerprint {fingerprint(digest)}, not {expected}; nothing was changed")
