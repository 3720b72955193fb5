"""Formats every time and every amount of money that a person reads, on a screen or in a command's output.

All times are in UTC, because bars, the daily loss limit and exchanges' records are, and because the hosts of one swarm
may be in different zones.
"""

from __future__ import annotations

import math
import time
from decimal import Decimal
from enum import Enum
from typing import Final

ZONE: Final = "UTC"
_SECOND_NS: Final = 1_000_000_000
_ACCOUNT_DIGITS: Final = 5
"""An amount is exact to about one part in 10 ** 5 of its account."""
_DECIMALS_MAX: Final = 12


class TimeForm(Enum):
    """The parts of a time to show. The value is a pattern for `strftime`."""

    DATE = "%Y-%m-%d"
    MINUTE = "%Y-%m-%d %H:%M"
    SECOND = "%Y-%m-%d %H:%M:%S"
    MINUTE_OF_YEAR = "%m-%d %H:%M"
    CLOCK = "%H:%M:%S"
    CLOCK_MS = "%H:%M:%S.{ms:03d}"


def format_time(time_ns: int, form: TimeForm = TimeForm.SECOND, *, with_zone: bool = True) -> str:
    """Format a Unix time: `2020-10-07 14:30:00 UTC`. A date alone has no zone.

    Pass `with_zone=False` only where the zone is named nearby, as it is in the monitor's top line.
    """
    seconds, rest_ns = divmod(int(time_ns), _SECOND_NS)
    pattern = form.value.format(ms=rest_ns // 1_000_000)
    text = time.strftime(pattern, time.gmtime(seconds))
    return f"{text} {ZONE}" if with_zone and form is not TimeForm.DATE else text


def format_amount(
    value: float | Decimal, account: float | Decimal | None = None, *, signed: bool = False, brief: bool = False
) -> str:
    """Format an amount of the quote currency: `1,234.50` in an account of 10,000, `0.000012` in one of 0.05.

    `account` is the account's equity, and gives all its amounts the same decimals. If it is unknown or 0, the amount
    gets the decimals that it needs itself. `brief` drops the cents in an account that is too large for them to matter.
    """
    decimals = amount_decimals(account or value, brief=brief)
    if not account and decimals > 2:
        needed = f"{value:.{decimals}f}".partition(".")[2].rstrip("0")
        decimals = max(2, len(needed))
    sign = "+" if signed else "-"
    return f"{value:{sign}z,.{decimals}f}"


def amount_decimals(account: float | Decimal, *, brief: bool = False) -> int:
    """Return the decimal places that `format_amount` gives the amounts of an account with this equity."""
    if not account or not math.isfinite(account):
        return 2
    # Accounts start at round numbers. Truncating the logarithm would change the decimals with every small loss.
    decimals = _ACCOUNT_DIGITS - round(math.log10(math.fabs(account)))
    if brief and decimals <= 0:
        return 0
    if decimals == 3:  # `100.000` reads as a hundred thousand in many countries
        return 4
    return min(_DECIMALS_MAX, max(2, decimals))
