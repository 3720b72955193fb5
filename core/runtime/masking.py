"""Masks the secrets that a URL can hold: user name and password, tokens in the path, query string and fragment."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final
from urllib.parse import unquote

MASK: Final = "***"

_SCHEME: Final = r"[A-Za-z][A-Za-z0-9+.-]{0,15}://"
_URL: Final = re.compile(
    rf"(?P<scheme>{_SCHEME})(?:(?P<user>[^/?#]*)@)?(?P<host>(?:[\w.*-]*|\[[\w:.%]*\])(?::[\dA-Z]*)?)"
    r"(?P<path>/[^?#]*)?(?P<query>[?#].*)?",
    re.DOTALL,
)
_SERVER_PAIR: Final = re.compile(r"https?://[\w.-]+(?::\d+)?/?,\s*wss?://[\w.-]+(?::\d+)?/?")
"""Matches a `market_address` with separate servers for requests and streams. That form cannot contain a secret."""
_URL_IN_TEXT: Final = re.compile(rf'{_SCHEME}[^\s"<>\\]+')
_PUNCTUATION: Final = ".,;:)'`…"
"""Characters that end the sentence around a URL rather than the URL."""
_WORD: Final = re.compile(r"[A-Za-z][a-z]{1,15}(?:[A-Z][a-z]{2,15}){0,2}\d{0,2}")
_SECRET_NAME: Final = r"(?:key|secret|token|pass|pwd|auth|credential|mnemonic)[\w.-]{0,40}"
_SECRET_FLAG: Final = re.compile(rf"-[\w.-]{{0,40}}{_SECRET_NAME}", re.IGNORECASE)
_SECRET_ASSIGNMENT: Final = re.compile(
    rf"""({_SECRET_NAME}(?:=|["']\s?:\s?)|(?<!\S)-[\w.-]{{0,40}}{_SECRET_NAME}\s).+""", re.IGNORECASE | re.DOTALL
)
"""Matches a secret's name and the rest of the argument, because in a script or JSON the value's end is unknown."""
_SHORT_CHARACTERS_MAX: Final = 7
_SECRETS_MAX: Final = 32
_SECRET_CHARACTERS_MIN: Final = 4
"""Shorter secrets are masked inside their URL only: elsewhere they would match ordinary text."""


def mask_url(url: str, *, whole_path: bool = False) -> str:
    """Return `url` with its secrets replaced by `***`. Text that is not a URL, such as a file name, is unchanged.

    A path segment counts as a token unless it consists of words and short numbers. `whole_path` masks every segment:
    the path of a webhook is its password.
    """
    scheme = re.match(_SCHEME, url.lstrip())
    if scheme is None or _SERVER_PAIR.fullmatch(url):
        return url
    parts = _URL.fullmatch(url.strip())
    if parts is None or _has_broken_password(parts):
        return scheme[0] + MASK
    path = parts["path"] or ""
    if whole_path and path.strip("/"):
        path = f"/{MASK}"
    path = "/".join(MASK if _is_token(segment) else segment for segment in path.split("/"))
    user = f"{MASK}@" if parts["user"] else ""
    query = parts["query"][0] + MASK if parts["query"] else ""
    return f"{parts['scheme']}{user}{parts['host']}{path}{query}"


def mask_text(text: str, *urls: str) -> str:
    """Return `text` with every URL in it masked.

    Libraries also quote parts of a URL, such as its path or password alone. The secrets of `urls`, and of the first
    URLs in `text`, are masked wherever they appear.
    """
    quoted = (
        [match[0].rstrip(_PUNCTUATION) for match in islice(_URL_IN_TEXT.finditer(text), 4)] if "://" in text else []
    )
    for url in urls:
        if url:
            text = text.replace(url, mask_url(url))
    if quoted:
        text = _URL_IN_TEXT.sub(_mask_match, text)
    for url in (*urls, *quoted):
        for secret in _secrets(url)[:_SECRETS_MAX]:
            text = text.replace(secret, MASK)
    return text


def mask_command(words: Sequence[str]) -> str:
    """Return a shell-quoted command line with its secrets masked.

    It masks URLs, and the values of arguments whose names suggest a secret: `--api-key X`, `--password=X`, `TOKEN=X`.
    """
    shown, is_secret = [], False
    for word in words:
        text = _SECRET_ASSIGNMENT.sub(rf"\1{MASK}", mask_text(word))
        shown.append(MASK if is_secret else text if _is_one_word(text) else shlex.quote(text))
        is_secret = not is_secret and _SECRET_FLAG.fullmatch(word) is not None
    return " ".join(shown)


def _is_one_word(text: str) -> bool:
    unmasked = text.replace(MASK, "")
    return shlex.quote(unmasked) == unmasked


def mask_values(value: Any, *urls: str) -> Any:
    """Apply `mask_text` to every string in nested dicts, lists and tuples, keys included."""
    if isinstance(value, str):
        return mask_text(value, *urls)
    if isinstance(value, dict):
        return {mask_values(key, *urls): mask_values(each, *urls) for key, each in value.items()}
    if type(value) in (list, tuple):
        return type(value)(mask_values(each, *urls) for each in value)
    return value


def _mask_match(match: re.Match[str]) -> str:
    url = match[0].rstrip(_PUNCTUATION)
    return mask_url(url) + match[0][len(url) :]


def _has_broken_password(parts: re.Match[str]) -> bool:
    """Detect a password with an unescaped `/`, `?` or `#`, whose start then looks like a host and port."""
    return bool(parts["user"] or ":" in parts["host"]) and bool(
        re.match(r"[^=]*[^/=]@", (parts["path"] or "") + (parts["query"] or ""))
    )


def _is_token(segment: str) -> bool:
    runs = re.findall(r"[A-Za-z0-9]+", segment)
    return "=" in segment or any(len(run) > _SHORT_CHARACTERS_MAX and not _WORD.fullmatch(run) for run in runs)


def _secrets(url: str) -> list[str]:
    """Return the parts of `url` that `mask_url` hides, as written and as libraries quote them, longest first."""
    if mask_url(url) == url:
        return []
    rest = url.strip().partition("://")[2]
    user = rest.rpartition("@")[0]
    place, _, query = rest.replace("#", "?").partition("?")
    found = {user, *re.split(r"[/?#@]", user.partition(":")[2]), query, *filter(_is_token, place.split("/")[1:])}
    found |= {value for pair in query.split("&") if _is_token(value := pair.rpartition("=")[2])}
    found |= {form for part in found for form in (unquote(part), repr(part)[1:-1])}
    return sorted((part for part in found if len(part) >= _SECRET_CHARACTERS_MIN), key=len, reverse=True)
