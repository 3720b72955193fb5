"""Chooses the instruments of the files that were read, and checks that they differ and share one currency."""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.limits import check_instruments
from core.market.files.prices import Prices
from core.market.files.recognise import plain_name
from core.market.files.recording import Recording
from core.model.market.errors import MarketDataError

_CURRENCIES: Final = (
    *("USDT", "USDC", "USD", "DAI", "BTC", "XBT", "ETH", "BNB", "EUR", "GBP", "JPY", "CHF", "CAD", "AUD", "NZD"),
    *("BRL", "TRY", "KRW", "INR", "MXN", "ZAR", "CNY", "CNH", "HKD", "SGD", "SEK", "NOK", "PLN"),
)
_PAIR: Final = re.compile(rf".*(?:[A-Z0-9][-_/]|[A-Z0-9]{{2}})({'|'.join(_CURRENCIES)})(?![A-Z])")
_NAMED_MOST: Final = 5


def chosen_symbols(files: Sequence[Prices], recording: Recording, choices: Choices) -> list[str]:
    """Return the files' sorted symbols, except those in `choices.without`. Raises MarketDataError."""
    source = recording.source
    every = {symbol for prices in files for symbol in prices.symbols}
    found = recording.wanted.in_row_order(every - set(choices.without))
    check_instruments(source, len(found))
    if not found:
        problem = "the option `without=` of the setting data_reading excludes every instrument"
        raise MarketDataError(source, problem, "Leave out fewer instruments")
    if recording.wanted.may_refuse and not choices.exact:
        _check_spellings(source, files, found)
        if not choices.currency:
            _check_currencies(source, found)
    return found


def quote_currency(symbol: str) -> str:
    """Return the currency of a pair such as `ETH/BTC`, `btc_usdt` or `EURUSD=X`; empty for any other name."""
    is_word = symbol.istitle() and symbol.isalpha()  # `Industry` is not priced in TRY.
    found = None if is_word else _PAIR.match(symbol.upper())
    return found[1] if found else ""


def _check_currencies(source: str, symbols: Sequence[str]) -> None:
    """Refuse pairs with different quote currencies, as a live market does: the account has only one kind of cash."""
    pairs = defaultdict(list)
    for symbol in symbols:
        if currency := quote_currency(symbol):
            pairs[currency].append(symbol)
    if len(pairs) < 2:
        return
    usual = max(pairs, key=lambda currency: (len(pairs[currency]), -_CURRENCIES.index(currency)))
    others = [symbol for currency in pairs if currency != usual for symbol in pairs[currency]]
    options = ",".join(f"without={symbol}" for symbol in others[:_NAMED_MOST])
    raise MarketDataError(
        source,
        f"the pairs are priced in {', '.join(sorted(pairs))}, but an account has a single quote currency;"
        f" not in {usual}: {named(others)}",
        f"Set data_reading to {options}, or to currency=same to count all prices as one currency",
    )


def _check_spellings(source: str, files: Sequence[Prices], symbols: Sequence[str]) -> None:
    """Refuse two spellings of one name, such as `Alpha` and `ALPHA`, unless both have a price at the same time."""
    first_spellings: dict[str, str] = {}
    for symbol in symbols:
        letters = plain_name(unicodedata.normalize("NFKC", symbol)).replace("_", "")
        other = first_spellings.setdefault(letters, symbol)
        if other == symbol:
            continue
        times = {name: _times_of(name, files) for name in (other, symbol)}
        rare, usual = sorted(times, key=lambda name: len(times[name]))
        if len(times[rare]) and not np.isin(times[rare], times[usual]).any():
            problem = f"{rare!r} ({len(times[rare]):,} of the rows) and {usual!r} look like two spellings of one name"
            raise MarketDataError(source, problem, f"Spell them alike, or set data_reading to without={rare}")


def _times_of(symbol: str, files: Sequence[Prices]) -> NDArray[np.int64]:
    return np.concatenate([prices.table[prices.time][prices.places([symbol]) == 0] for prices in files])
