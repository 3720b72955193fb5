"""Compares a vectorised strategy's results on all bars with those that it gives on past bars alone.

Any difference that later bars cause is look-ahead, however small. A difference that earlier bars cause is tolerated
while it is slight, because an exponential average never quite forgets where it started.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import is_
from typing import Any, Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.strategy.user.answers import Answer, AnswerError, fields_of

FADING_FACTOR: Final = 4
"""On this many times its history, a tolerated average has forgotten its start."""
_FADING_TOLERANCE: Final = 0.01
"""The tolerated difference, as a fraction of the field's largest value."""
_SIGNAL_SCALE_MIN: Final = 0.1
_PRICE_TOLERANCE: Final = 0.001
_SHIFTED_SHARE_MAX: Final = 0.05
"""The share of the checked bars at which a near tie may move a change of the result by one bar."""


class DifferenceError(AnswerError):
    """The result of `all_signals` at `row` is not the one that a swarm would get."""

    def __init__(self, row: int, problem: str) -> None:
        super().__init__(f"all_signals() {problem}")
        self.row = row


class Results(Protocol):
    """The results of one call of `all_signals` on the bars from `origin` on, which are used at `rows`."""

    origin: int
    rows: range

    def answer(self, row: int, length: int = 0) -> Answer: ...

    def largest(self, field: str) -> NDArray[np.float64] | float: ...


class LookAheadCheck:
    """Recomputes single bars of `results` from the `length` bars that a swarm would have."""

    def __init__(self, results: Results, symbols: Sequence[str], length: int, rounding: float = 0.0) -> None:
        """`rounding` is a further difference that never counts, for results that were not computed in float64."""
        self._rounding = rounding
        self._results = results
        self._symbols = symbols
        self._length = length

    def check(self, rows: Sequence[int]) -> int:
        """Return at how many of `rows` a swarm's result changes a bar earlier or later. Raises DifferenceError."""
        shifted = 0
        for row in rows:
            in_swarm = self._results.answer(row, self._length)
            if not self._difference(row, in_swarm):
                continue
            if found := self._look_ahead(row):
                raise self._first_look_ahead(row) or found
            difference = self._difference(row, in_swarm, is_lenient=True)
            if not difference:
                continue
            shifted += 1
            if shifted > max(1, _SHIFTED_SHARE_MAX * len(rows)) or not self._is_shifted(row, in_swarm):
                raise DifferenceError(
                    row,
                    f"would trade differently in a swarm: {difference} on the last {self._length:,}; raise `history`,"
                    " or round values that can tie before comparing them",
                )
        return shifted

    def _look_ahead(self, row: int) -> DifferenceError | None:
        """Return an error unless past bars alone give the table's result. Short histories are faster, so go first."""
        available = row + 1 - self._results.origin
        length = self._length
        while True:
            length = min(FADING_FACTOR * length, available)
            difference = self._difference(row, self._results.answer(row, length))
            if not difference:
                return None
            if length == available:
                remedy = "use only bars up to the signal's"
                return DifferenceError(row, f"looks ahead or is random: {difference} without the later ones; {remedy}")

    def _first_look_ahead(self, stop: int) -> DifferenceError | None:
        for row in range(self._results.rows.start, stop):
            if self._difference(row, self._results.answer(row, self._length)) and (found := self._look_ahead(row)):
                return found
        return None

    def _is_shifted(self, row: int, in_swarm: Answer) -> bool:
        """Return whether each instrument's result in a swarm is the table's at `row` or at a neighbouring bar."""
        recomputed = fields_of(in_swarm)
        near = [fields_of(self._results.answer(at)) for at in (row - 1, row, row + 1) if at in self._results.rows]
        return near[0].keys() == recomputed.keys() and all(
            np.any([self._is_close(name, each[name], values, is_lenient=True) for each in near], axis=0).all()
            for name, values in recomputed.items()
        )

    def _difference(self, row: int, answer: Answer, *, is_lenient: bool = False) -> str:
        """Describe how the table differs from `answer` at `row`; empty if it does not."""
        in_table = self._results.answer(row)
        # Constant fields are cached, so in most results only the signals are separate objects.
        if all(map(is_, in_table[1:], answer[1:])) and in_table.signals.tobytes() == answer.signals.tobytes():
            return ""
        tabled = fields_of(in_table)
        recomputed = fields_of(answer)
        if tabled.keys() != recomputed.keys():
            return f"the result is {'Weights' if 'weights' in tabled else 'Targets'} on all bars, but of another type"
        for name, whole in tabled.items():
            cut = recomputed[name]
            if whole.tobytes() != cut.tobytes():
                for at in np.flatnonzero(~self._is_close(name, whole, cut, is_lenient=is_lenient)).tolist():
                    return f"`{name}` of {self._symbols[at]} is {whole[at]:.8g} on all bars, but {cut[at]:.8g}"
        return ""

    def _is_close(self, name: str, whole: NDArray[Any], cut: NDArray[Any], *, is_lenient: bool) -> NDArray[np.bool_]:
        relative = 1e-7 + self._rounding
        absolute: Any = relative if name in ("signals", "weights") else 1e-9
        if name in ("limit_prices", "stop_price", "target_price"):
            absolute = 0.0  # Prices come in any unit.
            relative = _PRICE_TOLERANCE if is_lenient else relative
        elif is_lenient:
            # Between two fits, a signal may stay near 0 throughout.
            floor = _SIGNAL_SCALE_MIN if name in ("signals", "weights") else 0.0
            absolute += _FADING_TOLERANCE * np.maximum(self._results.largest(name), floor)
        return np.asarray(np.isclose(whole, cut, rtol=relative, atol=absolute, equal_nan=True))
