"""The log of finished experiments, one JSON line each in the session's folder, and the state that screens show."""

from __future__ import annotations

import io
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from math import inf, isfinite, isinf
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from core.model.conditions import Condition
from core.model.toggles import ANY_FIELD_OF_KEY, OwnSwitch, Toggles, changed_keys, name_of, word_of
from core.model.toggles import from_dict as toggles_from_dict
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.designs import Contrast, pair_design, toggle_design
from core.observe.analysis.experiments.fills import FillEffect, OrderTotals
from core.observe.analysis.interleaved import (
    ContrastResult,
    InterleavedExperiment,
    Place,
    Result,
    SpanResult,
    SpeedVerdict,
)
from core.observe.analysis.overload import ProcessorUse
from core.observe.analysis.what_if import Projection
from net.bounded import MIB, LimitError, parse_json, read_bytes

FILE_BYTES_MAX = 16 * MIB
LINES_MAX = 10_000
_Value = TypeVar("_Value")
_Fields = dict[str, Any]


@dataclass(frozen=True, slots=True)
class ExperimentState:
    """An immutable snapshot of an experiment, for screens to draw."""

    keys: tuple[str, ...]
    label: str
    running: bool
    replicates: int
    discarded: int
    started_again: int
    result: Result | None
    failure: str
    projection: Projection
    """The upper limit of the gain, as predicted before the experiment's first cycle."""
    started_ns: int
    ended_ns: int
    """0 while the experiment runs."""
    captions: tuple[str, ...]
    """The notable settings and faults under which the experiment ran."""
    cells: tuple[Toggles, ...] = ()
    place: Place | None = None
    """Position in the current replicate; None after the experiment has ended."""
    replicates_expected: int = 0
    """Estimated total number of replicates that the experiment needs."""
    certain: Toggles | None = None
    """While the experiment runs, the setting that is significantly faster, if any. The user may accept it early."""
    accepted: Toggles | None = None
    """The setting that the user accepted and kept, ending the experiment early."""
    condition: Condition = Condition.NONE
    """The injected condition under which all counted cycles ran."""

    @property
    def faster(self) -> Toggles | None:
        """The faster of two settings, once the experiment has ended and found one."""
        if self.running or self.result is None or len(self.cells) != 2:
            return None
        return {SpeedVerdict.SLOWER: self.cells[0], SpeedVerdict.FASTER: self.cells[1]}.get(self.result.main.verdict)

    @property
    def overload_warning(self) -> str:
        """Return why the machine's load makes the result unreliable, or an empty string."""
        return next(iter(CaptionKind.OVERLOAD.among(self.captions)), "")

    def offers(self, toggles: Toggles) -> Toggles | None:
        """Return the faster setting if `toggles` is the slower one, or has a third value of the compared toggle."""
        faster = self.faster
        if faster is None or toggles == faster:
            return None
        differs_in_that_toggle = len(self.keys) == 1 and changed_keys(toggles, faster) == self.keys
        return faster if toggles in self.cells or differs_in_that_toggle else None

    def remaining_s(self, now_ns: int) -> float | None:
        """Estimate the seconds until the experiment ends, from its pace so far; None before the first block ends."""
        if self.place is None:
            return None
        blocks = len(self.place.visits)
        done = self.replicates * blocks + self.place.block
        return (now_ns - self.started_ns) / 1e9 * (self.replicates_expected * blocks / done - 1.0) if done else None


def label_of(keys: tuple[str, ...], first: Toggles, second: Toggles | None, switches: Sequence[OwnSwitch] = ()) -> str:
    """Return an experiment's label, such as `b batching off→on`, or `b × p` for a factorial design.

    `second` is None for a factorial design. `switches` are the on/off options of the user's strategy.
    """
    if second is None:
        return " × ".join(keys)
    words = []
    for key in ANY_FIELD_OF_KEY:
        before, after = word_of(first, key, switches), word_of(second, key, switches)
        if before != after:
            words.append(f"{key} {name_of(key, switches)} {before}→{after}")
    return ", ".join(words) if len(words) < 3 else f"{len(words)} toggles: {' '.join(word[0] for word in words)}"


def with_captions(known: tuple[str, ...], now: tuple[str, ...]) -> tuple[str, ...]:
    """Return the distinct captions of `known` and `now`, in order of appearance.

    Captions about uncompiled kernels are omitted, because experiments discard those cycles.
    """
    return tuple(dict.fromkeys(each for each in known + now if CaptionKind.of(each) is not CaptionKind.NUMPY_KERNELS))


def state_of(
    experiment: InterleavedExperiment,
    projection: Projection,
    captions: tuple[str, ...],
    started_ns: int,
    ended_ns: int = 0,
    switches: Sequence[OwnSwitch] = (),
) -> ExperimentState:
    design = experiment.design
    two = len(design.cells) == 2
    by_itself = experiment.finished and not experiment.failure and experiment.accepted is None
    found = experiment.result if by_itself else experiment.watched
    if ended_ns and found is not None and isinf(found.main.ratio.high):
        found = None  # too few replicates for an interval
    # The records name their condition; the swarm may already report the next one.
    others = (each for each in captions if CaptionKind.of(each) is not CaptionKind.CONDITION)
    captions = (*others, *experiment.condition.captions)
    if found is not None and found.processor is not None and found.processor.warning:
        captions = (*captions, found.processor.warning)  # captions accompany a result wherever it is shown
    return ExperimentState(
        keys=design.keys,
        label=label_of(design.keys, design.cells[0], design.cells[1] if two else None, switches) or "A/A",
        running=not ended_ns,
        replicates=experiment.replicates,
        discarded=experiment.discarded,
        started_again=experiment.started_again,
        result=found,
        failure=experiment.failure,
        projection=projection,
        started_ns=started_ns,
        ended_ns=ended_ns,
        captions=captions,
        cells=design.cells,
        place=None if ended_ns else experiment.place,
        replicates_expected=experiment.replicates_expected,
        certain=None if ended_ns else experiment.certain,
        accepted=experiment.accepted,
        condition=experiment.condition,
    )


def to_dict(state: ExperimentState) -> dict[str, Any]:
    """Return `state` as JSON-ready values. Times are in ms; a ratio is first / second, so above 1 the second is faster.

    The `…_ms_p50` values are each block's `block_statistic`, averaged over the replicates as described in
    `core.observe.analysis.interleaved.SpanResult`. If `ratios_of` is `means`, the ratios divide the `…_ms_mean` values.
    """
    result = state.result
    values: dict[str, Any] = {
        "label": state.label,
        "keys": list(state.keys),
        "started_ns": state.started_ns,
        "ended_ns": state.ended_ns,
        "captions": list(state.captions),
        "condition": str(state.condition),
        "failure": state.failure,
        "accepted": state.accepted.as_dict() if state.accepted is not None else None,
        "replicates": state.replicates,
        "cycles_discarded": state.discarded,
        "replicates_started_again": state.started_again,
        "projection": {
            "ratio_max": state.projection.ratio if isfinite(state.projection.ratio) else None,
            "assumption": state.projection.assumption,
        },
        "contrasts": [],
        "spans": [],
    }
    if result is not None:
        values |= _result(result)
    return values


def _result(result: Result) -> dict[str, Any]:
    typical = result.medians or result
    values: dict[str, Any] = {
        "cycles": result.cycles,
        "block_statistic": "mean" if typical.by_means else "median",
        "ratios_of": "means" if result.by_means else "medians",
        "cells": [{"toggles": toggles.as_dict()} for toggles in result.design.cells],
        "p99": _ratio(result.p99_ratio),
        "processor": None if result.processor is None else _processor(result.processor),
        "contrasts": [_contrast(each) for each in result.contrasts],
        "spans": [{"name": span.name, **_ratio(span.ratio)} for span in result.spans],
    }
    for cell, ms in zip(values["cells"], result.p99_ms, strict=False):
        cell["cycle_ms_p99"] = ms
    _add_times(values, typical, "p50")
    if result.by_means:
        _add_times(values, result, "mean")
    return values


def _add_times(values: dict[str, Any], result: Result, suffix: str) -> None:
    for cell, ms in zip(values["cells"], result.cell_ms, strict=True):
        cell[f"cycle_ms_{suffix}"] = ms
    for stored, span in zip(values["spans"], result.spans, strict=True):
        for name in ("first_ms", "second_ms", "first_own_ms", "second_own_ms"):
            stored[f"{name}_{suffix}"] = getattr(span, name)
    if result.processor is not None:
        values["processor"][f"cpu_ms_{suffix}"] = list(result.processor.cpu_ms)


def _compared_ms(values: Mapping[str, Any], name: str) -> float:
    """Return the time `name` of a stored cell or span that its experiment compared: the mean, or else the median."""
    median_ms = _typed(values[f"{name}_p50"], float)
    return _typed(values.get(f"{name}_mean", median_ms), float)


def _typed(value: object, kind: type[_Value]) -> _Value:
    """Return a stored value as `kind`. Raises ValueError if it has another type."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        raise ValueError(f"invalid value in a stored experiment: {error}") from None


def from_dict(values: Mapping[str, Any]) -> ExperimentState:
    """Rebuild a state from the output of `to_dict`. Raises KeyError, TypeError or ValueError for malformed values.

    Each span's `first_whole_ms` and `second_whole_ms` are not stored, and are restored as 0.
    """
    projection = values["projection"]
    ratio_max = inf if projection["ratio_max"] is None else _typed(projection["ratio_max"], float)
    keys = _typed(values["keys"], tuple[str, ...])
    cells = tuple(toggles_from_dict(_typed(cell["toggles"], _Fields)) for cell in values.get("cells", ()))
    return ExperimentState(
        keys=keys,
        label=_typed(values["label"], str),
        running=False,
        replicates=_typed(values["replicates"], int),
        discarded=_typed(values["cycles_discarded"], int),
        started_again=_typed(values["replicates_started_again"], int),
        result=_result_from(values, keys, cells) if _typed(values["contrasts"], list[_Fields]) else None,
        failure=_typed(values["failure"], str),
        projection=Projection(ratio_max, _typed(projection["assumption"], str)),
        started_ns=_typed(values["started_ns"], int),
        ended_ns=_typed(values["ended_ns"], int),
        captions=_typed(values["captions"], tuple[str, ...]),
        cells=cells,
        accepted=toggles_from_dict(_typed(values["accepted"], _Fields)) if values.get("accepted") else None,
        condition=Condition(values.get("condition", Condition.NONE)),
    )


def _result_from(values: Mapping[str, Any], keys: tuple[str, ...], cells: tuple[Toggles, ...]) -> Result:
    cell_ms = tuple(_compared_ms(cell, "cycle_ms") for cell in values["cells"])
    if len(cells) < 2 or min(cell_ms) <= 0.0:
        raise ValueError("invalid result in a stored experiment: expected positive times of at least two settings")
    design = pair_design(*cells) if len(cells) == 2 else toggle_design(cells[0], keys)
    if len(design.cells) != len(cells):
        raise ValueError("invalid result in a stored experiment: its settings do not match its keys")
    result = Result(
        design=replace(design, cells=cells),  # the user may have chosen other values than the next ones
        contrasts=tuple(map(_contrast_from, design.contrasts, values["contrasts"])),
        spans=tuple(map(_span_from, _typed(values["spans"], list[_Fields]))),
        cell_ms=cell_ms,
        replicates=values["replicates"],
        cycles=_typed(values["cycles"], int),
        p99_ms=tuple(_typed(cell["cycle_ms_p99"], float) for cell in values["cells"] if "cycle_ms_p99" in cell),
        p99_ratio=_ratio_from(_typed(values.get("p99") or {}, _Fields)),
        processor=_processor_from(_typed(values["processor"], _Fields)) if values.get("processor") else None,
        by_means=values.get("ratios_of") == "means" or values.get("block_statistic") == "mean",
    )
    if result.by_means and values.get("block_statistic") == "median":
        return replace(result, medians=_medians_from(values, result))
    return result


def _medians_from(values: Mapping[str, Any], result: Result) -> Result:
    def without_means(fields: Mapping[str, Any]) -> dict[str, Any]:
        return {name: fields[name] for name in fields if not name.endswith("_mean") and name != "ratio"}

    return replace(
        result,
        contrasts=(),
        spans=tuple(_span_from(without_means(span)) for span in values["spans"]),
        cell_ms=tuple(cell["cycle_ms_p50"] for cell in values["cells"]),
        processor=_processor_from(without_means(values["processor"])) if result.processor else None,
        by_means=False,
    )


def _contrast_from(contrast: Contrast, values: Mapping[str, Any]) -> ContrastResult:
    ratio = _ratio_from(values)
    if ratio is None or ratio.low <= 0.0:
        raise ValueError("invalid result in a stored experiment: expected a ratio with an interval")
    is_tight = _typed(values["verdict"], str) == SpeedVerdict.NO_DIFFERENCE
    return ContrastResult(contrast, ratio, is_tight, _fills_from(values.get("fills")))


def _fills_from(values: Mapping[str, Any] | None) -> FillEffect | None:
    if values is None:
        return None
    first, second = (_typed(values[side], OrderTotals) for side in ("first", "second"))
    return FillEffect(first, second, _ratio_from(values))


def _fills(fills: FillEffect | None) -> dict[str, Any] | None:
    if fills is None:
        return None
    return {"first": asdict(fills.first), "second": asdict(fills.second), **_ratio(fills.ratio)}


def _span_from(values: Mapping[str, Any]) -> SpanResult:
    return SpanResult(
        name=_typed(values["name"], str),
        first_ms=_compared_ms(values, "first_ms"),
        second_ms=_compared_ms(values, "second_ms"),
        first_own_ms=_compared_ms(values, "first_own_ms"),
        second_own_ms=_compared_ms(values, "second_own_ms"),
        ratio=_ratio_from(values),
        first_whole_ms=0.0,
        second_whole_ms=0.0,
        whole_ratio=None,
    )


def read_experiments(file: Path) -> tuple[list[dict[str, Any]], int]:
    """Return the readable experiments, oldest first, and the number of unreadable lines (truncated by a full disk or a
    killed process). Raises OSError if the file exists but cannot be read or exceeds a limit.
    """
    try:
        lines = io.BytesIO(read_bytes(file, FILE_BYTES_MAX, "a log of experiments"))
    except LimitError as error:
        raise OSError(f"{error}; move the experiment log away or remove its oldest lines") from None
    except FileNotFoundError:
        return [], 0
    found, damaged = [], 0
    for number, line in enumerate(filter(bytes.strip, lines)):
        if number == LINES_MAX:
            raise OSError(
                f"{file} has more than {LINES_MAX:,} experiments; move the experiment log away or remove its oldest "
                "lines"
            )
        try:
            found.append(dict(parse_json(line)))
        except (ValueError, TypeError):
            damaged += 1
    return found, damaged


def _contrast(each: ContrastResult) -> dict[str, Any]:
    return {
        "name": each.contrast.name,
        **_ratio(each.ratio),
        "verdict": str(each.verdict),
        "fills": _fills(each.fills),
    }


def _processor(use: ProcessorUse) -> dict[str, Any]:
    return {
        **_ratio(use.cpu_ratio),
        "run_queue_share": list(use.waiting_share),
        "overloaded": use.is_overloaded,
        "other_programs_cores": use.other_cores,
        "competes_with_itself": use.competes_with_itself,
    }


def _processor_from(values: Mapping[str, Any]) -> ProcessorUse:
    cpu_ms = tuple(map(float, values.get("cpu_ms_mean", values["cpu_ms_p50"])))
    shares = tuple(map(float, values["run_queue_share"]))
    other_cores = values.get("other_programs_cores")
    return ProcessorUse(
        cpu_ms=cpu_ms,
        cpu_ratio=_ratio_from(values),
        waiting_share=shares,
        is_overloaded=values["overloaded"],
        other_cores=None if other_cores is None else float(other_cores),
        competes_with_itself=bool(shares and values.get("competes_with_itself")),
    )


def _ratio(ratio: PairedRatio | None) -> dict[str, float | None]:
    known = (None, None, None) if ratio is None else (ratio.ratio, ratio.low, ratio.high)
    return dict(zip(("ratio", "ratio_lo", "ratio_hi"), known, strict=True))


def _ratio_from(values: Mapping[str, Any]) -> PairedRatio | None:
    if values.get("ratio") is None:
        return None
    ratio = PairedRatio(*(_typed(values[name], float) for name in ("ratio", "ratio_lo", "ratio_hi")))
    if not (ratio.ratio > 0.0 and ratio.low >= 0.0 and ratio.high > 0.0):
        raise ValueError("invalid ratio in a stored experiment: expected positive numbers")
    return ratio
