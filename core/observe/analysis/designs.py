"""The settings that an experiment compares: A against B, or a factorial design over several toggles.

With up to three toggles, every combination is run. With four or more, a fraction of resolution IV or higher is run
(Box, Hunter and Hunter 2005, table 6.22): main effects are not aliased with two-toggle interactions, but those may be
aliased with each other, as their names then show. Nine toggles need 32 combinations.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, product

import numpy as np
from numpy.typing import NDArray

from core.model.toggles import ANY_FIELD_OF_KEY, BASELINE, FIELD_OF_KEY, Toggles, changed_keys, pressed
from core.observe.analysis.bootstrap import CONFIDENCE

FULL_FACTORS_MAX = 3

_GENERATORS: dict[int, tuple[str, ...]] = {
    4: ("abc",),
    5: ("abcd",),
    6: ("abc", "bcd"),
    7: ("abc", "bcd", "acd"),
    8: ("bcd", "acd", "abc", "abd"),
    9: ("bcde", "acde", "abde", "abce"),
}
"""Design generators by number of factors. Each word defines an added factor as the product of those base columns."""

FACTORS_MAX = max(_GENERATORS)


@dataclass(frozen=True, slots=True)
class Contrast:
    """An effect that an experiment estimates: that of one toggle (`b`), or the interaction of two (`b×p`).

    Effects that the design cannot tell apart share one contrast (`b×p = c×d`). `weights` has one value per toggle
    setting, and the effect's log ratio is the weighted sum of the settings' log times. For a single toggle, a ratio
    above 1 means that changing it is faster.
    """

    name: str
    weights: tuple[float, ...]


@dataclass(frozen=True, slots=True)
class Design:
    """An experiment: the toggle settings to run (`cells`) and the effects to estimate."""

    keys: tuple[str, ...]
    cells: tuple[Toggles, ...]
    contrasts: tuple[Contrast, ...]
    original: Toggles | None = None
    """The toggles to restore after the experiment; None if they are the first cell."""

    @property
    def restored(self) -> Toggles:
        """The toggles that were in force before the experiment."""
        return self.original or self.cells[0]

    def visits(self, random: np.random.Generator) -> tuple[int, ...]:
        """Return the cell order of one replicate: a random permutation, then its reverse, so that linear drift cancels.

        For two cells this is ABBA or BAAB. The random order keeps periodic load from favouring one cell.
        """
        there = tuple(random.permutation(len(self.cells)).tolist())
        return there + there[::-1]


def pair_design(a: Toggles, b: Toggles) -> Design:
    """Return the design that compares A with B. Equal settings give an A/A test of the method itself."""
    differ = changed_keys(a, b)
    return Design(differ, (a, b), (Contrast(" ".join(differ) or "A/A", (1.0, -1.0)),))


def toggle_design(base: Toggles, keys: Sequence[str]) -> Design:
    """Return the design that compares each key's value in `base` with its value after one key press.

    A preset key (`0`, `9`) must be the only key. Raises ValueError if `keys` is empty, has duplicates, has a key that
    is not a toggle, or has more than nine keys.
    """
    if len(keys) == 1 and keys[0] in ("0", "9"):
        return pair_design(base, pressed(base, keys[0]))
    if not keys or len(set(keys)) != len(keys) or any(key not in ANY_FIELD_OF_KEY for key in keys):
        raise ValueError(
            f"an experiment needs distinct toggle keys from {' '.join(FIELD_OF_KEY)}, not {' '.join(keys)!r}"
        )
    if len(keys) > FACTORS_MAX:
        raise ValueError(f"an experiment needs at most {FACTORS_MAX} toggles, but {len(keys)} were given")
    ordered = tuple(key for key in ANY_FIELD_OF_KEY if key in keys)
    if len(ordered) == 1:
        return pair_design(base, pressed(base, ordered[0]))
    signs = _signs(len(ordered))
    cells = tuple(_cell(base, ordered, row) for row in signs)
    return Design(ordered, cells, _contrasts(ordered, signs))


def default_sides(current: Toggles, key: str) -> tuple[Toggles, Toggles]:
    """Return the two settings to compare for one toggle, unless the user chooses others.

    The first has the baseline value. The second has the current value or, if that is the baseline, the next one.
    """
    baseline = _with_value(current, key, BASELINE)
    if baseline != current:
        return baseline, current
    return current, pressed(current, key)


def has_several_values(key: str) -> bool:
    """Return whether `key` belongs to a toggle with more than two values."""
    return key in FIELD_OF_KEY and not isinstance(getattr(BASELINE, FIELD_OF_KEY[key]), bool)


def chosen_design(current: Toggles, keys: Sequence[str], sides: Mapping[str, tuple[Toggles, Toggles]]) -> Design:
    """Return `toggle_design`, but with a toggle's two values taken from its pair of settings in `sides`, if any."""
    design = toggle_design(current, keys)
    cells = []
    for cell in design.cells:
        chosen = cell
        for key in sides.keys() & keys:
            first, second = sides[key]
            chosen = _with_value(chosen, key, second if key in changed_keys(current, cell) else first)
        cells.append(chosen)
    return replace(design, cells=tuple(cells), original=current)


def sides_of(cells: Sequence[Toggles], key: str) -> tuple[Toggles, Toggles]:
    """Return a design's first setting, and that setting with only `key` changed to its other value in the design."""
    first = cells[0]
    other = next((cell for cell in cells if key in changed_keys(first, cell)), first)
    return first, _with_value(first, key, other)


def _with_value(toggles: Toggles, key: str, source: Toggles) -> Toggles:
    field = ANY_FIELD_OF_KEY[key]
    return replace(toggles, **{field: getattr(source, field)})


def _signs(factors: int) -> NDArray[np.int64]:
    """Return the design matrix, int64 (cells, factors): 1 for a changed toggle, otherwise -1. Row 0 is the baseline."""
    if factors <= FULL_FACTORS_MAX:
        return np.array(list(product((-1, 1), repeat=factors)))
    words = _GENERATORS[factors]
    base = np.array(list(product((-1, 1), repeat=factors - len(words))))
    # The sign makes the all-low row one of the runs: the baseline is always measured.
    further = [(-1) ** (len(word) + 1) * base[:, [ord(c) - ord("a") for c in word]].prod(axis=1) for word in words]
    return np.column_stack([base, *further])


def _cell(base: Toggles, keys: Sequence[str], row: NDArray[np.int64]) -> Toggles:
    changed = {
        ANY_FIELD_OF_KEY[key]: getattr(pressed(base, key), ANY_FIELD_OF_KEY[key])
        for key, sign in zip(keys, row, strict=True)
        if sign > 0
    }
    return replace(base, **changed)


def _contrasts(keys: Sequence[str], signs: NDArray[np.int64]) -> tuple[Contrast, ...]:
    half = len(signs) / 2
    columns = [(key, signs[:, k]) for k, key in enumerate(keys)]
    columns += [(f"{keys[i]}×{keys[j]}", signs[:, i] * signs[:, j]) for i, j in combinations(range(len(keys)), 2)]
    found: dict[tuple[int, ...], str] = {}
    for name, column in columns:
        # A column and its negative are one estimate with two signs; the first name's sign is kept.
        own, negative = tuple(int(c) for c in column), tuple(int(-c) for c in column)
        known = own if own in found else negative if negative in found else None
        if known is None:
            found[own] = name
        else:
            found[known] += f" = {'' if known == own else '−'}{name}"
    return tuple(Contrast(name, tuple(-c / half for c in column)) for column, name in found.items())


# Effects and interactions of a replicated factorial: least squares on logarithms, Student's t intervals.
#
# The model has a level for each replicate (a block), every main effect and every interaction of two factors. Columns
# are centred (the indicator of a level less its mean), so that in a full factorial a main effect is the average over
# all levels of the others: Box, Hunter and Hunter, Statistics for Experimenters (2005), chapters 5 and 9.


@dataclass(frozen=True, slots=True)
class EffectEstimate:
    """One estimated effect. `ratio` is the speed-up at this level relative to the factor's first level.

    For an interaction such as `b=on × p=on`, `ratio` is the factor by which one level multiplies the other's effect.
    `low` and `high` bound the 95 % interval, and are None if no degree of freedom is left.
    """

    name: str
    ratio: float
    low: float | None
    high: float | None


def student_t_quantile(probability: float, freedom: int) -> float:
    """Return the quantile of Student's t for `probability` in (0.5, 1), with a relative error of about 1e-6.

    Integrates the density numerically. Raises ValueError outside that range, or if `freedom` is below 1.
    """
    if freedom < 1 or not 0.5 < probability < 1.0:
        raise ValueError(
            "student_t_quantile: expected a probability between 0.5 and 1 and at least 1 degree of"
            f" freedom, got {probability} and {freedom}"
        )
    # t = sqrt(freedom) tan(angle) makes the density a power of a cosine on a finite range.
    angle = np.linspace(0.0, np.pi / 2.0, 200_001)
    density = np.cos(angle) ** (freedom - 1)
    area = np.concatenate([[0.0], np.cumsum((density[1:] + density[:-1]) / 2.0)])
    at = float(np.interp(2.0 * probability - 1.0, area / area[-1], angle))
    return float(np.sqrt(freedom) * np.tan(at))


def effects(
    cells: NDArray[np.int64],
    blocks: NDArray[np.int64],
    times: NDArray[np.float64],
    factors: Sequence[tuple[str, Sequence[str]]],
) -> list[EffectEstimate]:
    """Estimate every main effect, then every interaction of two factors.

    cells: int64 (runs, factors), the index of each factor's level; blocks: int64 (runs,); times: float64 (runs,),
    positive; factors: each factor's name and level names. Raises ValueError if the runs do not determine the model.
    """
    if not (np.isfinite(times).all() and (times > 0).all()):
        raise ValueError("cannot estimate the factors' effects: all measured cycle times must be finite and above 0")
    names: list[str] = []
    columns: list[NDArray[np.float64]] = []
    of_factor: list[list[tuple[str, NDArray[np.float64]]]] = []
    for k, (name, levels) in enumerate(factors):
        own = []
        for place in range(1, len(levels)):
            column = (cells[:, k] == place) - 1.0 / len(levels)
            own.append((f"{name}={levels[place]}", column))
        of_factor.append(own)
        names += [each[0] for each in own]
        columns += [each[1] for each in own]
    for one, other in combinations(of_factor, 2):
        for first_name, first in one:
            for second_name, second in other:
                names.append(f"{first_name} × {second_name}")
                columns.append(first * second)
    base = [(blocks == block).astype(np.float64) for block in np.unique(blocks)]
    table = np.column_stack([*base, *columns])
    log_ms = np.log(times)
    if np.linalg.matrix_rank(table) < table.shape[1]:
        raise ValueError(
            f"cannot estimate the factors' effects: {len(times)} runs are too few to estimate {table.shape[1]} "
            "coefficients; let the sweep finish"
        )
    found, *_ = np.linalg.lstsq(table, log_ms, rcond=None)
    freedom = len(times) - table.shape[1]
    reach = np.zeros(table.shape[1])
    if freedom > 0:
        variance = float(np.square(log_ms - table @ found).sum()) / freedom
        spread = np.sqrt(variance * np.diag(np.linalg.inv(table.T @ table)))
        reach = student_t_quantile(0.5 + CONFIDENCE / 2.0, freedom) * spread
    estimates = []
    for k, name in enumerate(names, len(base)):
        low, high = (
            (float(np.exp(-found[k] - reach[k])), float(np.exp(-found[k] + reach[k]))) if freedom else (None, None)
        )
        estimates.append(EffectEstimate(name, float(np.exp(-found[k])), low, high))
    return estimates
