"""Recognises files that hold secrets, by their name or by their text."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from net.bounded import MIB

SCANNED_BYTES_MAX: Final = MIB
KEY_FILE_BYTES_MAX: Final = 16 * 1024
"""Size up to which a file other than a module is searched for unlabelled keys. Large data has random words too."""

_FOLDERS: Final = frozenset((".ssh", ".aws", ".gnupg", ".kube", ".docker", ".secrets"))
_NAME: Final = re.compile(
    r"\.env(rc|\..*)?|\.(netrc|pgpass|pypirc|npmrc)|id_(rsa|dsa|ecdsa|ed25519)|.*\.(env|key|pem|p12|pfx|jks|kdbx)"
    r"|(.*[._-])?(secrets?|credentials?|passwords?|(api|access)[_-]?keys?)"
    r"(\.(txt|csv|json|toml|ya?ml|ini|cfg|pickle|pkl))?"
    r"|((.*[._-])?(token|key)|keys)(\.txt)?|token\.(pickle|pkl)",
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
_LONG_WORD: Final = re.compile(rb"(?<![A-Za-z\d])[A-Za-z\d]{32,128}(?![A-Za-z\d])")
_ADDRESS: Final = re.compile(rb"0x[\da-fA-F]{40}|[13T][^0OIl]{33}|[^0OIl]{43,44}")
"""The public address of a coin or a wallet on Ethereum, Bitcoin, Tron or Solana."""
_KNOWN_FORM: Final = re.compile(rb"\d{8}:[\w-]{35}(?![\w-])|AKIA[A-Z\d]{16}")
"""A Telegram bot's token, or the id of an AWS key."""
_PICKLE: Final = re.compile(rb"\x80[\x02-\x05]")


def holds_secret(file: Path) -> bool:
    """Return whether `file` appears to hold a password or a key.

    A binary file other than a pickle is judged by its name alone.
    """
    for path in (file, Path(os.path.realpath(file))):
        if _NAME.fullmatch(path.name) or path.parent.name == "secrets" or not _FOLDERS.isdisjoint(path.parts):
            return True
    try:
        with file.open("rb") as opened:
            text = opened.read(SCANNED_BYTES_MAX)
    except OSError:
        return False  # Copying the file reports the error.
    is_code = file.suffix == ".py"
    may_be_key_file = is_code or len(text) <= KEY_FILE_BYTES_MAX
    if b"\0" in text:
        return may_be_key_file and _PICKLE.match(text) is not None and _has_unlabelled_key(text)
    return _has_labelled_secret(text, is_code) or (may_be_key_file and _has_unlabelled_key(text))


def _has_unlabelled_key(text: bytes) -> bool:
    """Return whether `text` has a value that looks like a key wherever it stands, as in `Client("…", "…")`."""
    return _KNOWN_FORM.search(text) is not None or any(map(_is_generated_key, _LONG_WORD.findall(text)))


def _is_generated_key(word: bytes) -> bool:
    """Return whether `word` mixes both cases with scattered digits. A hash has one case, and a name has few numbers."""
    has_both_cases = word not in (word.lower(), word.upper())
    return has_both_cases and len(re.findall(rb"\d+", word)) >= 3 and not _ADDRESS.fullmatch(word)


def _has_labelled_secret(text: bytes, is_code: bool) -> bool:
    lowered = text.lower()
    if not any(word in lowered for word in _WORDS):
        return False
    return bool(_LITERAL.search(text)) or any(_is_secret(each, is_code) for each in _ASSIGNMENT.finditer(text))


def _is_secret(assignment: re.Match[bytes], is_code: bool) -> bool:
    is_expression = is_code and not assignment["quote"]
    if is_expression or _REFERENCE.fullmatch(assignment["value"]):
        return False
    is_ambiguous = assignment["rest"] or assignment["name"].lower() in (b"key", b"token")
    return not is_ambiguous or _RANDOM_TEXT.search(assignment["value"]) is not None
