"""Converts exactly between our integer ticks and lots and the venue's decimal text."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import ROUND_HALF_EVEN, Decimal, InvalidOperation

from core.model.market.spec import MarketSpec


class DecimalScale:
    """Converts between counts of a decimal step, such as ticks of 0.01, and decimal text."""

    __slots__ = ("_format", "_multiple", "_places", "_unit", "step")

    def __init__(self, step: str | float | Decimal) -> None:
        """A float `step` means the decimal that it prints as. Raises ValueError unless it is positive and finite."""
        try:
            self.step = Decimal(str(step)).normalize()
        except InvalidOperation:
            raise ValueError(f"the tick or lot step {step!r} is not a decimal number") from None
        if not (self.step.is_finite() and self.step > 0):
            raise ValueError(f"the tick or lot step {step!r} must be positive")
        exponent = self.step.as_tuple().exponent
        assert isinstance(exponent, int)
        self._places = max(0, -exponent)
        self._unit: int = 10**self._places
        self._multiple = int(self.step * self._unit)
        self._format = f"%d.%0{self._places}d"

    def text(self, count: int) -> str:
        """Format `count` steps as plain decimal text, without an exponent."""
        value = count * self._multiple
        if not self._places:
            return str(value)
        return self._format % divmod(value, self._unit) if value >= 0 else f"-{self.text(-count)}"

    def count(self, text: str) -> int:
        """Return the number of steps in `text`. Raises ValueError unless it is a plain decimal multiple of the step."""
        digits, _, decimals = text.partition(".")
        plain = digits + decimals
        if self._multiple == 1 and len(decimals) == self._places and digits and plain.isascii() and plain.isdigit():
            return int(plain)  # the form that the method `text` writes
        digits, _, decimals = text.removeprefix("-").partition(".")
        decimals = decimals.rstrip("0")
        if not (digits + decimals).isascii() or not (digits + "0" + decimals).isdigit() or not digits:
            raise ValueError(f"{text!r} is not a decimal number")
        if len(decimals) > self._places:
            raise ValueError(f"the price or quantity {text!r} is finer than the step size {self.step}")
        value = int(digits) * self._unit + int((decimals or "0").ljust(self._places, "0") if self._places else 0)
        count, rest = divmod(value, self._multiple)
        if rest:
            raise ValueError(f"{text!r} is not a multiple of the step size {self.step}")
        return -count if text.startswith("-") else count

    def count_decimal(self, value: Decimal) -> int:
        """Return the number of steps in `value`. Raises ValueError unless it is a multiple of the step."""
        return self.count(f"{value.normalize():f}")

    def count_rounded(self, text: str) -> int:
        """Return the number of steps in `text`, rounded towards zero to ignore dust. Raises ArithmeticError."""
        return int(Decimal(text) / self.step)

    def count_nearest(self, value: Decimal) -> int:
        """Return the nearest number of steps, rounding half to even, for values from venues with finer units."""
        return int((value / self.step).to_integral_value(ROUND_HALF_EVEN))


@dataclass(frozen=True, slots=True)
class MarketScale:
    """The instruments of a market and the steps of their prices (ticks), quantities (lots) and cash (quanta).

    One lot at one tick is worth one quantum for every instrument, so an amount of money is always lots times ticks.
    """

    instruments: tuple[str, ...]
    quantum: DecimalScale
    quote_asset: str
    index: dict[str, int]
    ticks: tuple[DecimalScale, ...]
    """Tick size by instrument."""
    lots: tuple[DecimalScale, ...]
    order_lots: tuple[int, ...]
    """By instrument, the number of lots that an order's quantity must be a multiple of."""

    def order_step(self, instrument: int) -> Decimal:
        return self.lots[instrument].step * self.order_lots[instrument]

    @classmethod
    def of(
        cls,
        instruments: Sequence[str],
        tick_size: str | float | Sequence[str | float],
        lot_size: str | float | Sequence[str | float],
        quote_asset: str = "USD",
        order_lots: Sequence[int] = (),
    ) -> MarketScale:
        """Build a scale from tick and lot sizes, each given once for all instruments or once per instrument.

        Raises ValueError for a size that is not positive, a repeated name, or if tick size times lot size differs
        between instruments.
        """
        names = tuple(instruments)
        if len(set(names)) != len(names) or not names:
            raise ValueError(f"the instrument names {names} must be unique and not empty")
        ticks, lots = _scales(tick_size, len(names)), _scales(lot_size, len(names))
        worth = {tick.step * lot.step for tick, lot in zip(ticks, lots, strict=True)}
        if len(worth) > 1:
            raise ValueError(
                "the product of tick size and lot size must be the same for all instruments, but ranges from "
                f"{min(worth)} to {max(worth)}"
            )
        index = {name: i for i, name in enumerate(names)}
        quantum = DecimalScale(worth.pop())
        return cls(names, quantum, quote_asset, index, ticks, lots, tuple(order_lots) or (1,) * len(names))


def scale_of(spec: MarketSpec) -> MarketScale:
    return MarketScale.of(spec.symbols, spec.tick_sizes, spec.lot_sizes, order_lots=spec.order_lots)


def _scales(size: str | float | Sequence[str | float], count: int) -> tuple[DecimalScale, ...]:
    if isinstance(size, str | float | int):
        return (DecimalScale(size),) * count
    made = {each: DecimalScale(each) for each in dict.fromkeys(size)}
    return tuple(made[each] for each in size)
