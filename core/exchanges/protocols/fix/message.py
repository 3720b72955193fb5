"""Parses and serialises FIX messages.

Source: FIX 4.4 specification, volumes 1 (header, trailer) and 2 (session level).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

BEGIN_STRING: Final = b"FIX.4.4"

MESSAGE_BYTES_MAX: Final = 1 << 20

STRANGE_BYTES_MAX: Final = 4_096
"""Maximum number of stray bytes that are buffered while searching for the start of a message."""

_HEADER: Final = frozenset({8, 9, 35, 34, 49, 56, 52, 43, 122, 97, 10})

_DATA_AFTER: Final = {93: 89, 90: 91, 95: 96, 212: 213, 348: 349, 350: 351, 352: 353, 354: 355, 356: 357, 358: 359}
_DATA_AFTER.update({360: 361, 362: 363, 364: 365, 445: 446, 618: 619, 621: 622})
"""Maps each length tag to the tag of the data field that follows it, which may contain any byte."""

Fields = Sequence[tuple[int, str | int]]
Pairs = list[tuple[int, str | int]]


class FixError(ValueError):
    """The data is not a valid FIX 4.4 message."""


class TagError(FixError):
    """A field is invalid; `tag` is None if no single field is at fault. `reason` is a SessionRejectReason (373)."""

    def __init__(self, tag: int | None, reason: int, text: str) -> None:
        super().__init__(text)
        self.tag = tag
        self.reason = reason


MISSING, NO_VALUE, BAD_VALUE, BAD_FORMAT = 1, 4, 5, 6
"""Values of SessionRejectReason (373)."""


@dataclass(frozen=True, slots=True)
class FixMessage:
    """A received FIX message. `pairs` holds its fields in wire order, including the header and trailer."""

    pairs: tuple[tuple[int, bytes], ...]

    def get(self, tag: int, default: str | None = None) -> str | None:
        return next((_text(value) for found, value in self.pairs if found == tag), default)

    def text(self, tag: int) -> str:
        """Return a required tag's value. Raises TagError if it is missing or empty."""
        value = self.get(tag)
        if value is None:
            raise TagError(tag, MISSING, f"required FIX tag {tag} is missing")
        if not value:
            raise TagError(tag, NO_VALUE, f"FIX tag {tag} has no value")
        return value

    def integer(self, tag: int, default: int | None = None) -> int:
        """Return a tag's integer value. Raises TagError if it is malformed, or missing without a default."""
        value = self.get(tag)
        if value is None and default is not None:
            return default
        if not value or len(value) > 18 or not value.removeprefix("-").isdecimal():
            raise TagError(
                tag, BAD_FORMAT if value else MISSING, f"FIX tag {tag} = {value!r:.40} is not a whole number"
            )
        return int(value)

    def time(self, tag: int) -> float:
        """Return a UTCTimestamp tag as Unix seconds. Raises TagError if it is missing or malformed."""
        value = self.text(tag)
        try:
            return unix_of(value)
        except FixError as error:
            raise TagError(tag, BAD_FORMAT, str(error)) from None

    @property
    def kind(self) -> str:
        """MsgType (35)."""
        return self.get(35) or ""

    @property
    def sequence(self) -> int:
        """MsgSeqNum (34). Raises TagError."""
        return self.integer(34)

    @property
    def is_possible_duplicate(self) -> bool:
        return self.get(43) == "Y"


class FixParser:
    """Splits a byte stream into FIX messages."""

    def __init__(self) -> None:
        self._waiting = bytearray()

    def feed(self, data: bytes) -> Iterator[FixMessage]:
        """Append `data` and yield every complete message.

        Messages with a wrong checksum or length are ignored, as the protocol specifies: the resulting sequence gap
        triggers a resend. Raises FixError if too many bytes arrive without the start of a message, or without its end.
        """
        self._waiting += data
        while (raw := self._next()) is not None:
            pairs = _pairs_of(raw)
            if pairs is not None:
                yield FixMessage(pairs)
        if len(self._waiting) > MESSAGE_BYTES_MAX:
            raise FixError(f"{len(self._waiting)} bytes received without a complete FIX message")

    def _next(self) -> bytes | None:
        """Remove and return the bytes from the next BeginString through the first CheckSum after the declared body."""
        waiting = self._waiting
        begin = waiting.find(b"8=FIX")
        if begin < 0 and len(waiting) > STRANGE_BYTES_MAX:
            raise FixError(f"the received data contains no FIX message: {bytes(waiting[:20])!r}")
        if begin > 0:
            del waiting[:begin]
        length = _LENGTH.match(waiting)
        after = length.end() + int(length[1]) if length is not None else 0
        end = waiting.find(b"\x0110=", max(after - 1, 0))
        stop = waiting.find(b"\x01", end + 4)
        if begin < 0 or end < 0 or stop < 0:
            return None
        raw = bytes(waiting[: stop + 1])
        del waiting[: stop + 1]
        return raw


_LENGTH: Final = re.compile(rb"8=[^\x01]{0,32}\x019=(\d{1,7})\x01")
_TAG: Final = re.compile(rb"-?\d{1,9}")


def _pairs_of(raw: bytes) -> tuple[tuple[int, bytes], ...] | None:
    """Split a raw message into its fields, or return None if it is garbled."""
    length, end = _LENGTH.match(raw), raw.rfind(b"\x0110=") + 1
    checksum = raw[end + 3 : -1]
    if length is None or int(length[1]) != end - length.end() or not raw.startswith(b"35=", length.end()):
        return None
    if not checksum.isdigit() or len(checksum) > 9 or int(checksum) != sum(raw[:end]) % 256:
        return None
    pairs: list[tuple[int, bytes]] = []
    at, data_bytes = 0, 0
    data_tag: int | None = None
    while at < len(raw):
        equals = raw.find(b"=", at)
        if equals < 0 or not _TAG.fullmatch(raw, at, equals):
            return None
        tag, start = int(raw[at:equals]), equals + 1
        stop = start + data_bytes if tag == data_tag else raw.find(b"\x01", start)
        if raw[stop : stop + 1] != b"\x01":
            return None
        value = raw[start:stop]
        pairs.append((tag, value))
        data_tag = _DATA_AFTER.get(tag)
        data_bytes = int(value) if data_tag and value.isdigit() and len(value) < 8 else len(raw)
        at = stop + 1
    return tuple(pairs)


def encode(
    kind: str,
    sequence: int,
    sender: str,
    target: str,
    fields: Fields,
    sent: str,
    *,
    originally_sent: str = "",
) -> bytes:
    """Serialise a message. `sent` and `originally_sent` come from `timestamp`; the latter also sets PossDupFlag."""
    header: Pairs = [(35, kind), (34, sequence), (49, sender), (56, target)]
    header += [(43, "Y"), (52, sent), (122, originally_sent)] if originally_sent else [(52, sent)]
    body = "".join(f"{tag}={value}\x01" for tag, value in (*header, *fields)).encode()
    message = b"8=%b\x019=%d\x01%b" % (BEGIN_STRING, len(body), body)
    return b"%b10=%03d\x01" % (message, sum(message) % 256)


def body_of(message: FixMessage) -> list[tuple[int, str]]:
    return [(tag, _text(value)) for tag, value in message.pairs if tag not in _HEADER]


def _text(value: bytes) -> str:
    """Decode a field as UTF-8, which `encode` writes. Any other byte is shown as an escape."""
    return value.decode(errors="backslashreplace")


def timestamp(unix_s: float) -> str:
    """Format Unix seconds as a UTCTimestamp with milliseconds."""
    moment = datetime.fromtimestamp(unix_s, UTC)
    return f"{moment:%Y%m%d-%H:%M:%S}.{moment.microsecond // 1000:03d}"


def unix_of(text: str) -> float:
    """Convert a UTCTimestamp, with or without a fraction, to Unix seconds. Raises FixError."""
    try:
        whole, _, fraction = text.partition(".")
        if fraction and not fraction.isdecimal():
            raise ValueError(fraction)  # float() would accept an exponent
        moment = datetime.strptime(whole, "%Y%m%d-%H:%M:%S").replace(tzinfo=UTC)
        return moment.timestamp() + (float(f"0.{fraction}") if fraction else 0.0)
    except ValueError:
        raise FixError(f"{text!r:.40} is not a UTC timestamp") from None


PRICE_STEP, LOT_STEP = 969, 25039
"""MinPriceIncrement (from FIX 5.0) and MinQtyIncrement, as in Binance's FIX API. FIX 4.4 has no tags for them."""
