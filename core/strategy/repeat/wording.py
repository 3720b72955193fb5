"""Words the findings of the repeat check: the first difference, its cause and the remedy."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.market.files.calendars import named
from core.model.findings import Dependence, Finding
from core.model.text.masking import mask_text
from core.model.text.plain_text import without_controls
from core.strategy.repeat.messages import Difference

_EXPLANATIONS: Final = {
    Dependence.STATE: (
        "{names}, which a restart loses",
        "on a restarted node",
        "{remember}, or compute it from `market`",
    ),
    Dependence.FILE: (
        "its own file {names}, which all nodes and runs overwrite",
        "after a restart",
        "Keep such values in attributes that are declared with remembered(), and fit each model afresh",
    ),
    Dependence.CLOCK: ("the computer's clock", "at another time of day", "Use market.time instead"),
    Dependence.CHANCE: (
        "chance",
        "in a second run on the same bars",
        "Seed each generator of your own, as in np.random.default_rng(0), and in signals() from market.time. Give an"
        " estimator that runs in workers (n_jobs) random_state=0",
    ),
    Dependence.HASH_SEED: (
        "the order of a set, or on hash()",
        "with another hash seed",
        "Iterate over sorted(...), because that order also changes with Python's version",
    ),
    Dependence.START_ACCOUNT: (
        "{names}, which start() takes from each new session's account",
        "in a new session",
        "{remember}, so that the first session's value lasts",
    ),
    Dependence.START_BARS: (
        "the bars in start(), which differ in each session",
        "in a new session",
        "Set both `fit_history` and `refit_every` in its class, so that sessions and backtests fit on the same bars",
    ),
    Dependence.UNKNOWN: (
        "something other than the bars and the account",
        "in a fresh process",
        "Look for state in a large object, a closure or a library, and for a file that changes or cannot be written",
    ),
}
"""For each dependence: its description, the situation in which a result differs, and the remedy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wording:
    name: str
    """The strategy's name."""
    when: Callable[[int], str]
    """Names a row, such as `on 2020-01-31`."""

    def finding(self, difference: Difference) -> Finding:
        if difference.dependence is Dependence.OUTSIDE:
            return self.outside(difference.names[0])
        cause, situation, remedy = _EXPLANATIONS[difference.dependence]
        names = named(difference.names) if difference.names else "a value"
        brief = f"{self.name} depends on {cause.format(names=names)}"
        remedy = remedy.format(remember=_remember(difference.names))
        text = f"{brief}: {situation}, {difference.change} {self.when(difference.row)}. {remedy}"
        return _finding(difference.dependence, brief, text)

    def outside(self, action: str) -> Finding:
        brief = f"{self.name} {action}, so its steps could not all be repeated"
        text = (
            f"{brief}: the repeat check allows no effects. If the signals depend on the outcome, they can differ"
            " between the nodes and from a backtest. Otherwise catch the error there, and the check can finish"
        )
        return _finding(Dependence.OUTSIDE, brief, text)

    def unchecked(self, reason: str) -> Finding:
        return unchecked(self.name, reason)

    def too_slow(self, limit_s: float) -> Finding:
        return self.unchecked(f"it needs more than {limit_s:.2g} s; `tradetui doctor --strategy` gives it more time")


def unchecked(name: str, reason: str) -> Finding:
    brief = f"the repeat check of {name} did not finish"
    text = f"{brief}, so it is unknown whether a restart or a new session changes its trades: {reason}"
    return _finding(Dependence.UNCHECKED, brief, text)


def _remember(names: tuple[str, ...]) -> str:
    if not names or not all(name.startswith("self.") for name in names):
        return "Keep it in an attribute that the class declares with remembered()"
    declarations = [f"`{name.removeprefix('self.')} = remembered(...)`" for name in names]
    return f"Declare {named(declarations)} in its class"


def _finding(dependence: Dependence, brief: str, text: str) -> Finding:
    return Finding(dependence, mask_text(without_controls(brief)), mask_text(without_controls(text)))
