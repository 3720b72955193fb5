"""The opening sentences of a report: the combined gain of all optimisations, and the result of each experiment."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np

from core.analysis.captions import CaptionKind, is_injected
from core.analysis.direction import stored_from_off_to_on
from core.analysis.experiment_log import compared_ms, fills_from
from core.analysis.interleaved import SpeedVerdict
from core.analysis.verdict.outcome import Fills
from core.model.node_status import own_switches
from core.model.records import CycleRecord
from core.model.toggles import (
    ANY_FIELD_OF_KEY,
    BASELINE,
    OPTIMISED,
    Toggles,
    differences,
    from_dict,
    in_words,
    listed,
    name_of,
    with_preset,
)
from core.report.evidence import CYCLES_MIN, Evidence
from core.report.experiment_words import fill_words, stored_fill_clause
from core.runtime.plain_text import duration

ALL_NOT_MEASURED = (
    "The combined gain of all optimisations was not measured in this session. To measure it, run `tradetui experiment"
    " 9 --attach` while the swarm runs with all off (key 0 in the monitor)."
)
CYCLES_TOLD_MIN = 5
"""Minimum cycles per setting for a headline. It is low because new users soon leave the slow all-off setting."""


def headline(evidence: Evidence) -> str:
    """Return the gain of the last all-off/all-on experiment: `All on: 42.1 → 3.8 ms per cycle, 11.2 times as fast`."""
    for values in reversed(evidence.experiments):
        if values["failure"] or len(values.get("cells", ())) != 2 or not values["contrasts"]:
            continue
        (first, was), (second, now), contrast = _from_off_to_on(values)
        if (first, second) == (with_preset(first, BASELINE), with_preset(first, OPTIMISED)):
            ratios = [contrast[name] for name in ("ratio", "ratio_lo", "ratio_hi")]
            speed = _speed(*ratios) + stored_fill_clause(contrast)
            return f"All on: {_took(was, now)}, {speed}{_under(values['captions'])}."
    return _one_after_another(evidence)


def _from_off_to_on(values: Mapping[str, Any]) -> tuple[tuple[Toggles, float], tuple[Toggles, float], dict[str, Any]]:
    """Return an A/B experiment as (off, on, comparison). `off` and `on` are (toggles, cycle time in ms)."""
    told = stored_from_off_to_on(values)
    first, second = ((from_dict(cell["toggles"]), compared_ms(cell, "cycle_ms")) for cell in told["cells"])
    return first, second, told["contrasts"][0]


def _one_after_another(evidence: Evidence) -> str:
    """Return the headline for a session that ran all off and all on without an experiment that compared them."""
    ran = evidence.by_toggles
    for off, before in ran.items():
        on = with_preset(off, OPTIMISED)
        after = ran.get(on, ())
        fewest = min(len(before), len(after))
        if off == with_preset(off, BASELINE) and fewest >= CYCLES_TOLD_MIN:
            was, now = (float(np.mean([record.wall_ms for record in cycles])) for cycles in (before, after))
            told = dict.fromkeys(each for cycles in (before, after) for each in evidence.caption_history.told(cycles))
            few = f", one of them for {fewest} cycles only" if fewest < CYCLES_MIN else ""
            return (
                f"All on: {_took(was, now)}, {_speed(was / now)}{_fill_change(before, after)}{_under(told)}. The two "
                f"settings ran one after the other{few}; for a confidence interval, run `tradetui experiment 9 "
                "--attach`."
            )
    return ALL_NOT_MEASURED


def _fill_change(before: Sequence[CycleRecord], after: Sequence[CycleRecord]) -> str:
    """Return a clause with the mean time to the fill of both sides; empty unless both timed their orders."""
    was = Fills.of(before)
    now = Fills.of(after)
    if was.summary is None or now.summary is None:
        return ""
    link = "but" if now.summary.mean_ms > was.summary.mean_ms else "and"
    return f", {link} {was.text(duration)} → {now.text(duration)} to the fill"


def experiments(evidence: Evidence) -> tuple[str, ...]:
    """Return one sentence for each experiment of the session, oldest first."""
    return tuple(_experiment(values, evidence) for values in evidence.experiments)


def _experiment(values: Mapping[str, Any], evidence: Evidence) -> str:
    switches = own_switches(evidence.end.nodes)
    cells = values.get("cells", ())
    end = f", but it ended early: {values['failure']}" if values["failure"] else ""
    if values.get("accepted"):
        end = "; it ended early, once the result was certain"
    end = f"{_under(values['captions'])}{end}."
    if not values["contrasts"] or not cells:
        return f"{values['label']}: nothing was found{end}"
    if len(cells) == 2:
        (first, was), (second, now), contrast = _from_off_to_on(values)
        took = _took(was, now)
        differ = differences(second, first, switches)
        changed = listed(differ) if differ else "nothing changed"
        if len(differ) > 1:
            changed = _presets(first, second) or changed
        if (fills := fills_from(contrast)) is not None:
            end += f" Time to the fill: {fill_words(fills)}."
        return f"{_capital(changed)}, from {in_words(first, switches)}: {took}, {_found(contrast)}{end}"
    names = {key: name_of(key, switches) for key in ANY_FIELD_OF_KEY}
    single = [each for each in values["contrasts"] if each["name"] in names]
    found = "; ".join(f"{names[each['name']]}: {_found(each)}" for each in single)
    return f"{_capital(listed([names[key] for key in values['keys']]))} in every combination. {_capital(found)}{end}"


def _presets(first: Toggles, second: Toggles) -> str:
    """Return the name of the preset that changes `first` into `second`: `all on`, `all off`, or "" if neither."""
    for name, preset in (("all on", OPTIMISED), ("all off", BASELINE)):
        if with_preset(first, preset) == second != first:
            return name
    return ""


def _found(contrast: Mapping[str, Any]) -> str:
    return _cycle_verdict(contrast) + stored_fill_clause(contrast)


def _cycle_verdict(contrast: Mapping[str, Any]) -> str:
    if contrast["verdict"] == SpeedVerdict.NO_DIFFERENCE:
        return "no difference"
    if contrast["verdict"] == SpeedVerdict.CANNOT_TELL:
        return "no statistically significant difference"
    return _speed(contrast["ratio"], contrast["ratio_lo"], contrast["ratio_hi"])


def _took(was_ms: float, now_ms: float) -> str:
    was, now = (f"{ms:,.{2 if ms < 10.0 else 1 if ms < 100.0 else 0}f}" for ms in (was_ms, now_ms))
    return f"{was} → {now} ms per cycle"


def _speed(ratio: float, low: float | None = None, high: float | None = None) -> str:
    """Describe `ratio`, the time before over the time after, as "times as fast" or, below 1, "times as long"."""
    slower = ratio < 1.0
    ends = () if low is None or high is None else (1 / high, 1 / low) if slower else (low, high)
    figures = [_figure(each) for each in (1 / ratio if slower else ratio, *ends)]
    interval = f" (95 %: {figures[1]} to {figures[2]})" if ends else ""
    return f"{figures[0]} times as {'long' if slower else 'fast'}{interval}"


def _figure(ratio: float) -> str:
    return f"{ratio:.1f}" if ratio >= 10.0 else f"{ratio:.2f}"


def _under(captions: Collection[str]) -> str:
    """Return a clause, to append to a result, that names any injected delay, fault or overload in `captions`."""
    found = [each for each in captions if is_injected(each)]
    overload = "".join(f", on an {each}" for each in CaptionKind.OVERLOAD.among(captions))
    return (f", with {listed(found)}" if found else "") + overload


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]
