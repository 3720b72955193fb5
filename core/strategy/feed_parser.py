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

from core.runtime.module_command import environment_of, module_command

TEXT_CHARACTERS_MAX: Final = 300
DOCUMENT_BYTES_MAX: Final = 4 << 20
"""Applies both before and after decompression."""
CPU_MAX_S: Final = 10
MEMORY_BYTES_MAX: Final = 512 << 20
"""Address space of the child; macOS does not enforce it."""


@dataclass(frozen=True, slots=True)
class FeedEntry:
    """An entry of a feed: its title, safe to show, and its date, Unix time, where it has one."""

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
        module_command("core.strategy.feed_parser", clean(content_type), str(CPU_MAX_S)),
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

    # Without a charset the header would say ASCII: then the document knows better.
    headers = {"content-type": content_type} if "charset=" in content_type.lower() else {}
    # As a stream: of bytes feedparser thinks that they may name a file.
    # Titles alone are read, and as text: what would make whole pages safe takes minutes for some of them.
    parsed: Any = feedparser.parse(
        io.BytesIO(document), response_headers=headers, resolve_relative_uris=False, sanitize_html=False
    )
    if not parsed.entries and (parsed.bozo or not parsed.version):
        raise ValueError(f"the news document is not an RSS or Atom feed ({parsed.get('bozo_exception', 'no entries')})")
    entries = [FeedEntry(_title(entry), _date(entry)) for entry in reversed(parsed.entries)]
    return [entry for entry in entries if entry.title]


def parse_titles(document: bytes) -> list[str]:
    """The titles alone; raises as `parse_entries`."""
    return [entry.title for entry in parse_entries(document)]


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
    """When it was published, else when it was changed last."""
    for name in ("published_parsed", "updated_parsed"):
        if name in entry and entry[name] is not None:
            return float(calendar.timegm(entry[name]))
    return None


# No tag goes on behind another "<": else each of many that never end would be read to the end of the text.
_BREAK: Final = re.compile(r"<(?:br|/p|/div|/li|/h\d)\b[^<>]*>", re.IGNORECASE)
_TAG: Final = re.compile(r"</?[a-z][^<>]*>", re.IGNORECASE)


def unpacked(data: bytes, encoding: str = "") -> bytes:
    """A document as it was before gzip or deflate, if it was packed: servers do so unasked, too, and files may be.

    Raises ValueError for one that is cut short, or too large.
    """
    if len(data) <= DOCUMENT_BYTES_MAX and (data.startswith(b"\x1f\x8b") or "deflate" in encoding.lower()):
        is_raw = not data.startswith((b"\x1f\x8b", b"\x78"))  # some take deflate for the bare form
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
    """Printable characters only (a title could carry terminal escapes), single spaces, bounded length."""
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
