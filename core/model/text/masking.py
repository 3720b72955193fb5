"""Masks the arguments of a command, and a URL's user name, password, path, query string and fragment."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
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
_PUBLIC_PATH: Final = re.compile(r"(/PATH|/ws|/stream|/v1/traces|/v1/metrics|/ws-api/v3|/api/v3(/[A-Za-z]+){0,2})?/?")
"""Matches the placeholder of our own messages, and the routes of OTLP and of Binance's API."""
_PYTHON: Final = re.compile(r"(.*/)?(python|pypy)[\d.]*t?", re.IGNORECASE)
_PYTHON_OPTION: Final = re.compile(r"-[A-Za-z]*?(?P<letter>[cmWX])(?P<value>.*)|-[A-Za-z]+", re.DOTALL)
"""Matches a group of Python's short options. It ends with the first `letter` that takes a value, if there is one."""
_SECRETS_MAX: Final = 32
_SECRET_CHARACTERS_MIN: Final = 4
"""Shorter secrets are masked inside their URL only: elsewhere they would match ordinary text."""
_PART_CHARACTERS_MIN: Final = 8
"""The same limit for one segment of a path or one value of a query, which are often words such as `feed` or `json`."""


def mask_url(url: str) -> str:
    """Return `url` with its secrets replaced by `***`. Text that is not a URL, such as a file name, is unchanged.

    Any path can hold a token, so only the known public ones stay.
    """
    scheme = re.match(_SCHEME, url.lstrip())
    if scheme is None or _SERVER_PAIR.fullmatch(url):
        return url
    parts = _URL.fullmatch(url.strip())
    if parts is None or _has_broken_password(parts):
        return scheme[0] + MASK
    path = parts["path"] or ""
    if not _PUBLIC_PATH.fullmatch(path):
        path = f"/{MASK}"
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


def program_words(command: Sequence[str]) -> list[str]:
    """Return the words of `command` that name the program: the first one and, for Python, its script or module."""
    if command and _PYTHON.fullmatch(command[0]):
        return [command[0], *_python_target(iter(command[1:]))]
    return list(command[:1])


def _python_target(arguments: Iterator[str]) -> list[str]:
    for word in arguments:
        if not word.startswith("-"):
            return [word]
        if (option := _PYTHON_OPTION.fullmatch(word)) is None or option["letter"] == "c":
            break
        if option["letter"]:
            value = option["value"] or next(arguments, "")
            if option["letter"] == "m":
                return ["-m", value]
    return []


def mask_command(command: Sequence[str]) -> str:
    """Return the program that `command` runs, with `***` in place of all arguments: any of them can be a secret."""
    words = program_words(command)
    shown = [word if word == MASK else shlex.quote(word) for word in words]
    return " ".join([*shown, MASK] if len(command) > len(words) else shown)


def mask_stored_command(line: str) -> str:
    """Apply `mask_command` to a shell-quoted command line. Releases up to 0.7 stored the arguments."""
    try:
        return mask_command(shlex.split(line))
    except ValueError:  # The line was cut inside a quotation.
        return mask_command(line.split())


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


def _secrets(url: str) -> list[str]:
    """Return the parts of `url` that `mask_url` hides, as written and as libraries quote them, longest first."""
    if mask_url(url) == url:
        return []
    rest = url.strip().partition("://")[2]
    user = rest.rpartition("@")[0]
    place, _, query = rest.replace("#", "?").partition("?")
    found = {user, *re.split(r"[/?#@]", user.partition(":")[2]), query}
    path = place.partition("/")[2]
    parts = [pair.rpartition("=")[2] for pair in query.split("&")]
    if not _PUBLIC_PATH.fullmatch(f"/{path}"):
        found.add(path)
        parts += path.split("/")
    found |= {part for part in parts if len(part) >= _PART_CHARACTERS_MIN}
    found |= {form for part in found for form in (unquote(part), repr(part)[1:-1])}
    return sorted((part for part in found if len(part) >= _SECRET_CHARACTERS_MIN), key=len, reverse=True)
