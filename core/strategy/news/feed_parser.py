"""Parses RSS and Atom documents in a child process with limits on CPU time and memory.

feedparser expands entities and needs quadratic time for several kinds of malformed markup. A limited child covers all
such documents, and keeps a large feed from holding the interpreter lock of a node.
"""

from __future__ import annotations

import calendar
import contextlib
import html
import io
import json
import re
import resource
import signal
import subprocess
import sys
import zlib
from dataclasses import dataclass
from typing import Any, Final

from core.session.process.module_command import environment_of, module_command

TEXT_CHARACTERS_MAX: Final = 300
DOCUMENT_BYTES_MAX: Final = 4 << 20
"""Size limit of a feed document, both before and after decompression."""
CPU_MAX_S: Final = 10
MEMORY_BYTES_MAX: Final = 512 << 20
"""Limit on the address space of the parser's process; macOS does not enforce it."""


@dataclass(frozen=True, slots=True)
class FeedEntry:
    """A feed entry: its title, cleaned for display, and its Unix timestamp if it has one."""

    title: str
    dated_s: float | None


def parse_entries(document: bytes, content_type: str = "") -> list[FeedEntry]:
    """Return the entries of an RSS or Atom document that have a title, oldest first.

    `content_type` is the HTTP header, which may name the character encoding. Raises ValueError if the document is not a
    feed or exceeds a limit, and OSError if the child cannot run.
    """
    if not document.strip():
        raise ValueError("the news feed's document is empty")
    child = subprocess.run(
        module_command("core.strategy.news.feed_parser", clean(content_type), str(CPU_MAX_S)),
        input=document,
        capture_output=True,
        env=environment_of("feed"),
        check=False,
    )
    if child.returncode == -signal.SIGXCPU:
        raise ValueError(f"parsing the news feed takes more than {CPU_MAX_S} s of CPU time")
    if child.returncode:
        raise OSError(f"the news feed's parser ended with code {child.returncode}")
    entries, reason = json.loads(child.stdout)
    if reason:
        raise ValueError(reason)
    return [FeedEntry(*entry) for entry in entries]


def _entries(document: bytes, content_type: str) -> list[FeedEntry]:
    import feedparser  # only the child needs it

    # A header without a charset would imply ASCII, so let the document declare its own encoding.
    headers = {"content-type": content_type} if "charset=" in content_type.lower() else {}
    # Pass a stream, because feedparser may treat bytes as a file name. Only titles are read, as plain text, so skip
    # HTML sanitising, which takes minutes for some pages.
    parsed: Any = feedparser.parse(
        io.BytesIO(document), response_headers=headers, resolve_relative_uris=False, sanitize_html=False
    )
    if not parsed.entries and (parsed.bozo or not parsed.version):
        raise ValueError(f"the news document is not an RSS or Atom feed ({parsed.get('bozo_exception', 'no entries')})")
    entries = [FeedEntry(_title(entry), _date(entry)) for entry in reversed(parsed.entries)]
    return [entry for entry in entries if entry.title]


def _title(entry: Any) -> str:
    text = entry.get("title") or ""
    if "html" in (entry.get("title_detail") or {}).get("type", ""):
        text = html.unescape(_TAG.sub("", _BREAK.sub(" ", _without_comments(text))))
    return clean(text)


def _without_comments(text: str) -> str:
    parts, at = [], 0
    while (begin := text.find("<!--", at)) >= 0 and (end := text.find("-->", begin + 4)) >= 0:
        parts.append(text[at:begin])
        at = end + 3
    return "".join((*parts, text[at:]))


def _date(entry: Any) -> float | None:
    """Return the Unix time of the entry's publication, or else of its last update."""
    for name in ("published_parsed", "updated_parsed"):
        if name in entry and entry[name] is not None:
            return float(calendar.timegm(entry[name]))
    return None


# A tag ends at the next "<". Otherwise every unclosed tag would be scanned to the end of the text.
_BREAK: Final = re.compile(r"<(?:br|/p|/div|/li|/h\d)\b[^<>]*>", re.IGNORECASE)
_TAG: Final = re.compile(r"</?[a-z][^<>]*>", re.IGNORECASE)


def unpacked(data: bytes, encoding: str = "") -> bytes:
    """Decompress `data` if it is gzip or deflate. Local files may be compressed, and servers may compress unasked.

    Raises ValueError if the document is damaged, truncated or too large.
    """
    if len(data) <= DOCUMENT_BYTES_MAX and (data.startswith(b"\x1f\x8b") or "deflate" in encoding.lower()):
        is_raw = not data.startswith((b"\x1f\x8b", b"\x78"))  # some servers send raw deflate, without a zlib header
        unpacker = zlib.decompressobj(-zlib.MAX_WBITS if is_raw else zlib.MAX_WBITS | 32)
        try:
            data = unpacker.decompress(data, DOCUMENT_BYTES_MAX + 1)
        except zlib.error as error:
            raise ValueError(f"the news feed's compressed data is damaged: {error}") from None
        if not unpacker.eof and len(data) <= DOCUMENT_BYTES_MAX:
            raise ValueError("the news feed's compressed data is truncated")
    if len(data) > DOCUMENT_BYTES_MAX:
        raise ValueError(f"the news feed is larger than {DOCUMENT_BYTES_MAX >> 20} MiB")
    return data


def clean(text: str) -> str:
    """Shorten `text`, collapse its whitespace and replace unprintable characters, such as terminal escapes."""
    printable = "".join(character if character.isprintable() else " " for character in text[: 4 * TEXT_CHARACTERS_MAX])
    return " ".join(printable.split())[:TEXT_CHARACTERS_MAX]


def main() -> None:
    """Entry point of the child: read a document from standard input; print its entries and any error as JSON."""
    limits = {resource.RLIMIT_CORE: 0, resource.RLIMIT_CPU: int(sys.argv[2]), resource.RLIMIT_AS: MEMORY_BYTES_MAX}
    for kind, limit in limits.items():
        with contextlib.suppress(ValueError, OSError):  # unsupported, or already lower
            resource.setrlimit(kind, (limit, resource.getrlimit(kind)[1]))
    entries, reason = [], ""
    try:
        entries = [(entry.title, entry.dated_s) for entry in _entries(sys.stdin.buffer.read(), sys.argv[1])]
    except MemoryError:
        reason = f"parsing needs more than {MEMORY_BYTES_MAX >> 20} MiB of memory"
    except Exception as error:  # feedparser raises many kinds for malformed input
        reason = clean(str(error)) or type(error).__name__
    print(json.dumps([entries, reason]))


if __name__ == "__main__":
    main()
