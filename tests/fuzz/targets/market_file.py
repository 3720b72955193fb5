"""Market files from the sniffer to loaded prices: only MarketDataError is raised, and its message is short.

The first byte selects the file's name.
"""

from __future__ import annotations

import gzip
import json
import re
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from core.market.load import load_market
from core.model.market.errors import MarketDataError
from tests.fuzz.mutations import ODD_TEXTS

_NAMES = ("ko.csv", "ko.txt", "ko.jsonl", "ko.json", "ko.csv.gz")
_ROWS = 400
_REPEATED_BYTES_MAX = 256 << 10
"""A long row is repeated less often. The fuzzer's budgets of time and memory are not meant for files of megabytes."""
_MESSAGE_LENGTH_MAX = 2_000
_CELLS = (*ODD_TEXTS, "close", "date", "volume", "symbol", "2020-02-30", "0001-01-01", "9999-12-31", "1,5", "[[1]]")
_MORE = b"\n...\n"
"""Stands for a few hundred valid rows, continuing the line before it. A market needs them, and mutations do not."""


def seeds() -> list[bytes]:
    bar = {"date": "2020-01-02", "close": 10.5, "volume": 100}
    texts = [
        (0, "Date,Open,High,Low,Close,Adj Close,Volume\n2020-01-02,10.0,11.0,9.5,10.5,10.4,100"),
        (0, "date,KO,PEP\n2020-01-02,10.5,20.25"),
        (0, "date,symbol,close\n2020-01-02,KO,10.5"),
        (0, 'Date;Close\n2020-01-02 09:30:00+01:00;"10,5"'),
        (0, "Price,Close,Volume\nTicker,KO,KO\nDate,,\n2020-01-02,10.5,100"),
        (1, "<TICKER>\t<DATE>\t<CLOSE>\nKO\t2020-01-02\t10.5"),
        (0, "1577923200000,10.0,11.0,9.5,10.5,100"),
        (0, "time,price,qty,side\n1577923200000,10.5,2,buy"),
        (2, json.dumps(bar)),
        (4, "date,close\n2020-01-02,10.5"),
    ]
    return [bytes([name]) + text.encode() + _MORE for name, text in texts]


def mutate(data: bytes, random: Random) -> bytes:
    """Replace one cell, either in place or in a copy of the last row."""
    text = data[1:]
    if random.random() < 0.4:
        text += text.partition(_MORE)[0].rpartition(b"\n")[2] + b"\n"
    cells = list(re.finditer(rb"[^,;\t\n{}]+", text))
    if not cells:
        return data
    cell = random.choice(cells)
    return data[:1] + text[: cell.start()] + random.choice(_CELLS).encode() + text[cell.end() :]


def _expanded(text: bytes) -> bytes:
    head, more, tail = text.partition(_MORE)
    if not more:
        return text
    last, rows = head.rpartition(b"\n")[2], [head]
    count = min(_ROWS, _REPEATED_BYTES_MAX // (len(last) + 1))
    for row in range(1, count):
        day = f"{datetime.fromtimestamp(1_577_923_200 + row * 86_400, UTC):%Y-%m-%d}".encode()
        rows.append(last.replace(b"2020-01-02", day).replace(b"1577923200", b"%d" % (1_577_923_200 + row)))
    return b"\n".join([*rows, tail])


def check(data: bytes) -> bool:
    name, text = _NAMES[sum(data[:1]) % len(_NAMES)], _expanded(data[1:])
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, name)
        path.write_bytes(gzip.compress(text, 1) if name.endswith(".gz") else text)
        try:
            spec = load_market(path).spec
        except MarketDataError as error:
            spec, message = None, str(error)
    if spec is None:
        assert len(message) < _MESSAGE_LENGTH_MAX, "a message that repeats a long input"
        return False
    assert spec.symbols
    assert all(size > 0 for size in (*spec.tick_sizes, *spec.lot_sizes))
    return True
