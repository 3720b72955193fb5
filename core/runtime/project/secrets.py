"""Recognises files that hold secrets, by their name or by their text."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from net.bounded import MIB

SCANNED_BYTES_MAX: Final = MIB

_FOLDERS: Final = frozenset((".ssh", ".aws", ".gnupg", ".kube", ".docker", ".secrets"))
_NAME: Final = re.compile(
    r"\.env(rc|\..*)?|\.(netrc|pgpass|pypirc|npmrc)|id_(rsa|dsa|ecdsa|ed25519)|.*\.(env|key|pem|p12|pfx|jks|kdbx)"
    r"|(.*[._-])?(secrets?|credentials?|passwords?|api[_-]?keys?)(\.(txt|csv|json|toml|ya?ml|ini|cfg))?"
    r"|((.*[._-])?(token|key)|keys)(\.txt)?",
    re.IGNORECASE,
)
_WORDS: Final = (b"key", b"secret", b"pass", b"token", b"://")
_LITERAL: Final = re.compile(
    rb"PRIVATE KEY-----|://[\w.-]{0,64}:[^\s/@{}$%<\"']{3,128}@\w|hooks\.slack\.com/services/\w|/api/webhooks/\d"
)
_ASSIGNMENT: Final = re.compile(
    rb"(?P<name>secret|passw(?:or)?d|passphrase|(?:api|secret|private|access)[_-]?key|key|token)(?P<rest>_\w{1,16})?"
    rb"""["'\]]{0,2}(?:: str)?[ \t]*[:=][ \t]*(?P<quote>["']?)(?P<value>[^\s"',]{6,})""",
    re.IGNORECASE,
)
_REFERENCE: Final = re.compile(rb"[A-Z]+(_[A-Z]+)+|[$<{\[].*|[-+.\de]{1,24}[]}]*|0x[\da-fA-F]{40}")
"""Values that are not secrets: the name of a variable, a placeholder, a number, or a coin's contract address."""
_RANDOM_TEXT: Final = re.compile(rb"(?=([A-Za-z]{1,16}\d{1,16}){3})[A-Za-z\d]{16}|[A-Za-z\d]{32}|\d{8}:[\w-]{32}")
"""Generated keys and Telegram tokens, but not the name of a feature, such as `RollingMean20Days`."""


def holds_secret(file: Path) -> bool:
    """Return whether `file` appears to hold a password or a key. Binary files are judged by their name alone."""
    for path in (file, Path(os.path.realpath(file))):
        if _NAME.fullmatch(path.name) or path.parent.name == "secrets" or not _FOLDERS.isdisjoint(path.parts):
            return True
    try:
        with file.open("rb") as opened:
            text = opened.read(SCANNED_BYTES_MAX)
    except OSError:
        return False  # Copying the file reports the error.
    lowered = text.lower()
    if b"\0" in text or not any(word in lowered for word in _WORDS):
        return False
    is_code = file.suffix == ".py"
    return bool(_LITERAL.search(text)) or any(_is_secret(each, is_code) for each in _ASSIGNMENT.finditer(text))


def _is_secret(assignment: re.Match[bytes], is_code: bool) -> bool:
    is_expression = is_code and not assignment["quote"]
    if is_expression or _REFERENCE.fullmatch(assignment["value"]):
        return False
    is_ambiguous = assignment["rest"] or assignment["name"].lower() in (b"key", b"token")
    return not is_ambiguous or _RANDOM_TEXT.search(assignment["value"]) is not None
