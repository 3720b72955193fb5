"""Decides which files of a folder are read, and which of them hold parts of one instrument."""

from __future__ import annotations

import itertools
import re
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.prices import Prices
from core.market.files.sheet import FEATHER, data_suffix, is_recording
from core.market.files.table import FORMATS
from core.market.files.unpack import open_unpacked
from core.market.files.zones import NS_PER_DAY
from core.model.market.errors import MarketDataError, cannot_read

_NEVER_DATA: Final = (
    *("", ".md", ".rst", ".pdf", ".docx", ".html", ".png", ".jpg", ".svg", ".log", ".ini", ".toml", ".yaml", ".yml"),
    *(".py", ".pyc", ".ipynb", ".sh", ".lock", ".checksum", ".sha256", ".md5"),
)
_MAY_BE_NOTES: Final = (".json", ".txt")
_HEAD_BYTES: Final = 1 << 13
_DIGIT_SHARE_MIN: Final = 0.15
"""Share of digits from which a text holds rows of prices, and not a description."""
_PAUSE_NS: Final = 7 * NS_PER_DAY
"""Longest pause between two files of one instrument whose names are unrelated."""
_PART_OF_NAME: Final = re.compile(r"(?<![A-Z])(JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC)(?![A-Z])|[\d\W_]")


def files_in(directory: Path, choices: Choices) -> list[Path]:
    """Return the files to read. Raises MarketDataError if there are none."""
    found = sorted(file for file in directory.iterdir() if is_recording(file) and file.name not in choices.without)
    if choices.exact:
        files = [file for file in found if file.suffix.lower() in FORMATS]
    elif choices.as_version_7:
        files = _without_notes([file for file in found if data_suffix(file) != FEATHER])
    else:
        files = [file for file in found if _holds_rows(file)] or _without_notes(found)
    if not files:
        raise MarketDataError(
            directory, "the directory has no .parquet or .csv file", "Put the market data files into the directory"
        )
    return files


def _without_notes(files: Sequence[Path]) -> list[Path]:
    """Drop the `.json` and then the `.txt` files, which are often only descriptions, unless no file would remain."""
    tables = [file for file in files if data_suffix(file) != ".json"] or list(files)
    return [file for file in tables if file.suffix.lower() != ".txt"] or tables


def _holds_rows(file: Path) -> bool:
    if data_suffix(file) not in _MAY_BE_NOTES:
        return True
    try:
        with open_unpacked(file) as stream:
            head = stream.read(_HEAD_BYTES)
    except (OSError, EOFError) as error:
        raise cannot_read(file, error) from error
    letters = head.translate(None, b" \t\r\n\0")
    is_document = re.match(rb"\{\s*\n", head) is not None  # such as a backtest's own results
    return not is_document and len(re.findall(rb"\d", letters)) > max(_DIGIT_SHARE_MIN * len(letters), 100)


def check_skipped(directory: Path, files: Sequence[Path], choices: Choices) -> tuple[str, ...]:
    """Refuse a folder in which anything but `files` may hold prices. Return a notice of the skipped descriptions."""
    others = sorted(set(directory.iterdir()) - set(files))
    others = [path for path in others if not path.name.startswith((".", "~$")) and path.name not in choices.without]
    notes = [path.name for path in others if is_recording(path)]
    if skipped := [path.name for path in others if path.name not in notes and _may_hold_prices(path)]:
        raise MarketDataError(
            directory,
            f"subfolders and files of other formats are not read, but these may hold prices: {named(skipped)}",
            f"Put their prices into this folder as CSV or Parquet, or set data_reading to without={skipped[0]}",
        )
    return (f"not read, because they hold no rows of prices: {named(notes)}",) if notes else ()


def _may_hold_prices(path: Path) -> bool:
    if path.is_dir():
        return any(is_recording(file) and _holds_rows(file) for file in path.glob("*"))
    return path.suffix.lower() not in _NEVER_DATA and path.name.lower() != "thumbs.db"


def with_parts_joined(directory: Path, files: Sequence[Prices], choices: Choices, *, may_refuse: bool) -> list[Prices]:
    """Apply the option `files`. Raises MarketDataError if it is unset, and one instrument seems to span several files.

    Without a column of instruments, each file is an instrument, so a file per month would make twelve in a year.
    """
    if choices.files == "separate" or not (choices.files or may_refuse):
        return list(files)
    unnamed = [each for each in files if each.instrument is None and each.symbols[0] not in choices.without]
    names: dict[Prices, str] = {}
    for parts in _series(unnamed):
        name = _shared_name([part.symbols[0] for part in parts]) or directory.resolve().name.upper()
        if not choices.files:
            listed = named([Path(part.table.file).name for part in parts])
            raise MarketDataError(
                directory,
                f"these files follow each other in time, like parts of one instrument: {listed}",
                f"Set data_reading to files=join to read them as {name}, or to files=separate if they are not",
            )
        names |= dict.fromkeys(parts, name)
    return [replace(each, symbols=(names[each],)) if each in names else each for each in files]


def _series(files: Sequence[Prices]) -> list[list[Prices]]:
    """Return the groups of files that follow each other in time: those named alike but for a date, or else all."""
    if len(files) < 2:
        return []
    files = sorted(files, key=lambda prices: prices.table[prices.time].min())
    alike = defaultdict(list)
    for prices in files:
        alike[_PART_OF_NAME.sub("", prices.symbols[0])].append(prices)
    found = [group for group in alike.values() if _is_series(group, np.inf)]
    return found or ([files] if _is_series(files, _PAUSE_NS) else [])


def _is_series(files: Sequence[Prices], pause_max_ns: float) -> bool:
    has_several_names = len({prices.symbols for prices in files}) > 1
    return has_several_names and all(_follows(*pair, pause_max_ns) for pair in itertools.pairwise(files))


def _follows(earlier: Prices, later: Prices, pause_max_ns: float) -> bool:
    """Return whether `later` begins where `earlier` ends, or overlaps its end with the same price."""
    times = later.table[later.time]
    last = earlier.table[earlier.time].argmax()
    end_ns = earlier.table[earlier.time][last]
    if times.min() > end_ns:
        return bool(times.min() - end_ns <= pause_max_ns)
    has_same_price = (later.table[later.price][times == end_ns] == earlier.table[earlier.price][last]).any()
    return bool(has_same_price and times.max() > end_ns and times.min() > earlier.table[earlier.time].min())


def _shared_name(symbols: Sequence[str]) -> str:
    """Return what all `symbols` share apart from dates: `EURUSD` for `EURUSD_2024_01` and `EURUSD_2024_02`."""
    words = [re.split(r"[-_. ]+", symbol) for symbol in symbols]
    shared = [word for word in words[0] if not word.isdecimal() and all(word in each for each in words)]
    letters = {_PART_OF_NAME.sub("", symbol) for symbol in symbols}
    return "_".join(shared) or (letters.pop() if len(letters) == 1 else "")
