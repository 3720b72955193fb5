"""The panels of the compare screen: an experiment's progress, its overall and per-span results, and past results."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import isfinite, isnan
from typing import NamedTuple

from rich.cells import cell_len

from core.analysis.bootstrap import PairedRatio
from core.analysis.captions import CaptionKind
from core.analysis.experiment_log import ExperimentState
from core.analysis.interleaved import P99_LOOKS, ContrastResult, Result, SpanResult, SpeedVerdict
from core.analysis.overload import OVERLOAD_CAPTION
from core.analysis.statistics import OWN_PARENT
from core.analysis.what_if import Projection, amdahl, is_sequential
from core.model.conditions import Condition
from core.model.loop import UNTIMED, Loop, SpanTree
from core.model.spans import DEPTH, INDEX
from core.model.toggles import OwnSwitch, Toggles, differences
from core.report.experiment_words import SEPARATED as SEPARATED
from core.report.experiment_words import (
    condition_hint,
    fill_clause,
    fill_harm,
    fill_words,
    harm_of_keeping,
    how_long,
    interval_line,
    processor_words,
    ratio_words,
    reach_of,
    setting_words,
)
from core.runtime.plain_text import duration
from tui.figures import age, clock, milliseconds, plain, shortened, time_change, with_mode_names
from tui.view import View
from tui.widgets.panel import Panel, Part, Row, fit, fold, row_of
from tui.widgets.program.words import name_cell
from tui.widgets.table import Column, RowKey, Table
from tui.widgets.table_panel import TablePanel

_STYLE = {
    SpeedVerdict.FASTER: "good",
    SpeedVerdict.SLOWER: "error",
    SpeedVerdict.NO_DIFFERENCE: "strong",
    SpeedVerdict.CANNOT_TELL: "warning",
}


def verdict_parts(each: ContrastResult, running: bool = False) -> list[Part]:
    """Format a contrast's ratio and verdict: `2.31× faster (2.25–2.38)`, or `0.80× as fast (0.78–0.82)`."""
    figure, word, interval = ratio_words(each)
    if running and not each.ratio.excludes_one:
        return [Part(f"{figure} so far {interval}", "muted")]
    is_interaction = "×" in each.contrast.name
    if not is_interaction and (clause := fill_clause(each.verdict, each.fills)):
        return [Part(f"{figure} ", "strong"), Part(word, "warning"), Part(f" {interval}"), Part(clause, "warning")]
    return [Part(f"{figure} ", "strong"), Part(word, _STYLE[each.verdict]), Part(f" {interval}")]


class ExperimentPanel(Panel):
    """The running experiment, or the last one."""

    def draw(self, view: View) -> None:
        state = view.experiment
        self.screen.set_class(state is not None and len(state.cells) > 4, "-many-effects")
        super().draw(view)

    def heading(self, view: View) -> str:
        state = view.experiment
        return "Experiment" if state is None or state.running else "Last experiment"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        state = view.experiment
        if state is None:
            invitation = _NOTHING_YET if view.snapshot.loop.keys else _NO_SWITCHES
            return [line for row in (*invitation, *_next_to_try(view)) for line in fold(row, width)]
        words = _setting_words(state.cells, view.snapshot.loop.switches)
        head = (Part(with_mode_names(state.label), "strong"), *_condition(state), *_blocks(state, words))
        out = [*fold(head, width), *fold(_progress(state, view, width), width)]
        found: list[list[Row]] = [[]]
        if state.result is not None:
            found = _found(state.result, state.running, words, width)
            if state.result.processor is not None:
                used = tuple(Part(f"{each}  ", "muted") for each in processor_words(state.result.processor))
                found.insert(1 if len(state.cells) == 2 else len(found), fold(used, width))
            if view.snapshot.loop.is_swarm and len(state.cells) == 2:
                found[0] += fold((Part("time to the fill ", "muted"), Part(fill_words(state.result.main.fills))), width)
            elif view.snapshot.loop.is_swarm:
                for each in state.result.main_effects:
                    name = Part(f"{each.contrast.name}, time to the fill ", "muted")
                    found.append(fold((name, Part(fill_words(each.fills))), width))
        elif state.running:
            found = [fold((Part("no ratio before the first replicate", "muted"),), width)]
        foot = _under(state, view, width)
        if hint := condition_hint(state, view.snapshot):
            foot += fold((Part(hint),), width)
        if (faster := state.offers(view.snapshot.toggles)) is not None:
            slower = words[state.cells.index(view.snapshot.toggles)]
            foot += fold((*_keep(state, faster, words), Part(f"now: {slower}", "muted")), width)
        if state.failure:
            foot += fold((Part(f"ended early: {state.failure}", "warning"),), width)
        elif state.accepted is not None:
            kept = words[state.cells.index(state.accepted)]
            why = " despite its fills" if harm_of_keeping(state, state.accepted) else ", which is faster"
            foot += fold((Part(f"ended early with enter: keeping {kept}{why}", "strong"),), width)
        elif state.running:
            foot.append(_keys(state, words))
        out += found[0]
        for rows in found[1:]:
            # reserve one line for the what-if
            if len(out) + len(rows) + 1 + len(foot) > height:
                break
            out += rows
        room = height - len(out) - len(foot)
        if room < 0:  # warnings and keys matter more than the progress line
            del out[len(fold(head, width))]
        if room < -1:  # and more than the bars
            bars = _bars(state.result.cell_ms, words, width) if state.result and len(state.cells) == 2 else []
            out = [row for row in out if row not in bars]
        return out + (_what_if(state.projection, width, room) if room > 0 else []) + foot


def _condition(state: ExperimentState) -> list[Part]:
    return [] if state.condition is Condition.NONE else [Part(f" with {state.condition}", "warning")]


def _next_to_try(view: View) -> list[Row]:
    if not view.advice or view.overload_share is not None:
        return []
    best = view.advice[0]
    return [(Part(f"Next to try: {best.key}, to {best.purpose}.", "strong", f"app.experiment('{best.key}')"),)]


def _blocks(state: ExperimentState, words: Sequence[str]) -> list[Part]:
    """Draw the sequence of settings that the experiment runs in its current round, highlighting the active setting."""
    if state.place is None:
        return []
    visits, runs = state.place.visits, state.place.block
    if len(visits) > 4:
        return [Part(f"  block {runs + 1} of {len(visits)}", "muted")]
    parts = [Part("  ")]
    for number, cell in enumerate(visits):
        parts.append(Part(f" {words[cell]} ", "chosen" if number == runs else "muted"))
    return parts


def _keys(state: ExperimentState, words: Sequence[str]) -> Row:
    stop = (Part(" a ", "key", "app.experiment"), Part(" stop it", "muted", "app.experiment"))
    return stop if state.certain is None else (*_keep(state, state.certain, words), *stop)


def _keep(state: ExperimentState, toggles: Toggles, words: Sequence[str]) -> Row:
    setting = words[state.cells.index(toggles)]
    if harm_of_keeping(state, toggles):
        setting += " despite its fills"
    accept = "app.accept_experiment"
    return (Part(" enter ", "key", accept), Part(f" keep {setting}   ", "plain", accept))


_NOTHING_YET: tuple[Row, ...] = (
    (Part(" a ", "key", "app.experiment"), Part(" compare a toggle, on and off in turn", "plain", "app.experiment")),
    (Part("blocks of cycles A B B A, until the 95 % interval is tight", "muted"),),
    (Part("otherwise the result is “cannot tell”", "muted"),),
)


_NO_SWITCHES: tuple[Row, ...] = (
    (Part("This program has nothing to switch."),),
    (Part("Start it with --try OLD=NEW, or mark alternatives with tradetui.probe.switch.", "muted"),),
)


def _under(state: ExperimentState, view: View, width: int) -> list[Row]:
    """Return warnings about conditions that held during the experiment but have ended, such as an injected fault."""
    gone = [each for each in state.captions if each not in (*view.snapshot.captions, *state.condition.captions)]
    return [line for each in gone for line in fold((Part(plain(each), "warning"),), width)]


def _what_if(projection: Projection, width: int, room: int) -> list[Row]:
    """Return rows that show the largest speed-up to expect and the assumptions behind that estimate. If they need more
    than `room` lines, the assumptions are only counted."""
    if isnan(projection.ratio) or not projection.assumption:  # the toggle was on, or no limit is known
        return []
    limit = f"at most {projection.ratio:.2f}×" if isfinite(projection.ratio) else "no limit"
    head = (Part("what-if ", "muted"), Part(limit))
    lines = fold((*head, Part(f"  {projection.assumption}", "muted")), width)
    if len(lines) <= max(1, room):
        return lines
    return fold((*head, Part(f"  under {projection.assumption.count(',') + 1} assumptions", "muted")), width)


def _progress(state: ExperimentState, view: View, width: int) -> Row:
    if not state.running:
        cycles = state.result.cycles if state.result is not None else 0
        took_s = (state.ended_ns - state.started_ns) / 1e9
        text = f"{state.replicates} replicates, {cycles:,} cycles, {age(took_s)}"
        return (Part(text), Part(f"  {state.discarded:,} discarded", "muted"))
    text = how_long(state, view.now_ns)
    room = min(20, width - len(text) - 1)
    if room < 5:
        return (Part(text),)
    done = round(state.replicates / max(1, state.replicates_expected) * room)
    return (Part("━" * done, "accent"), Part("─" * (room - done), "muted"), Part(f" {text}"))


def _found(result: Result, running: bool, words: Sequence[str], width: int) -> list[list[Row]]:
    """Draw an experiment's result, with one group of rows for each comparison (contrast). An experiment with only two
    settings also gets a group that compares their p99 cycle times."""
    if len(result.design.cells) == 2:
        main = result.main
        verdict = verdict_parts(main, running)
        room = min(40, width - sum(len(part.text) for part in verdict) - 3)
        lines = [row_of(verdict, _picture(main.ratio, room), width)] if room >= 20 else fold(verdict, width)
        lines += _bars(result.cell_ms, words, width)
        return [lines, fold(_slowest(result), width)] if running or result.p99_ratio is not None else [lines]
    reach = reach_of([each.ratio for each in result.contrasts])
    name = min(24, max(len(each.contrast.name) for each in result.contrasts) + 1)
    bar = width - name - 34
    out: list[list[Row]] = []
    for each in result.contrasts:
        said = (Part(f"{shortened(each.contrast.name, name - 1)} ", "strong"), *verdict_parts(each, running))
        if bar < 9 or fill_clause(each.verdict, each.fills):
            out.append(fold(said, width))
        else:
            out.append([row_of(said, (Part(interval_line(each.ratio, bar, reach), "accent"),), width)])
    return out


def _bars(cell_ms: Sequence[float], words: Sequence[str], width: int) -> list[Row]:
    """Draw the cycle times of settings A and B on one scale that starts at zero."""
    name = min(width // 4, max(map(cell_len, words)))
    room, rows = max(1, width - name - 14), list[Row]()
    for letter, word, ms, style in zip("AB", words, cell_ms, ("inside", "accent"), strict=True):
        bar = "▇" * round(room * ms / (max(cell_ms) or 1.0)) or "▏"
        rows.append(
            (Part(f"{letter} ", "strong"), *fit([Part(word)], name), Part(f" {bar} ", style), Part(duration(ms)))
        )
    return rows


def _picture(ratio: PairedRatio, width: int) -> Row:
    """Draw the ratio's interval on an axis with labelled ends."""
    reach = reach_of([ratio])
    low, high = f"{1.0 / reach:.2g}× ", f" {reach:g}×"
    line = interval_line(ratio, max(9, width - len(low) - len(high)), reach)
    return (Part(low, "muted"), Part(line, "accent"), Part(high, "muted"))


def _slowest(result: Result) -> Row:
    if result.p99_ratio is None:
        return (Part(f"p99: needs {P99_LOOKS[0]} replicates", "muted"),)
    first, second = result.p99_ms
    ratio = result.p99_ratio
    word, style = ("faster", "good") if ratio.low > 1.0 else ("as fast", "error")
    said = Part(f"{word} ", style) if ratio.excludes_one else Part("no clear difference ", "muted")
    times = Part(f"  {time_change(first, second)}", "muted")
    return (Part(f"p99 {ratio.ratio:.2f}× "), said, Part(f"({ratio.low:.2f}–{ratio.high:.2f})"), times)


_BAR_CELLS_MIN = 18
VAGUE = 3.0
"""Log half-width above which a span's interval is hidden as uninformative: a factor of about 20 either way."""


class SpanRatiosPanel(TablePanel):
    """Shows each span's time under both settings, their ratio, and the cycle's speed-up from that span alone."""

    _left_out = 0

    def remark(self) -> str:
        return (f" · {self._left_out} spans hidden" if self._left_out else "") + super().remark()

    def new_table(self) -> Table[ShownRatio]:
        return Table(lambda shown: RowKey("span", shown.span.name), ())

    def heading(self, view: View) -> str:
        state = view.experiment
        if state is None or state.result is None:
            return "Per span"
        if not state.result.spans:
            return "Per setting"
        replicates = state.result.replicates
        return f"Per span, {replicates} replicate{'s' * (replicates != 1)}: {with_mode_names(state.label)}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        state, self._left_out = view.experiment, 0
        if state is None or state.result is None:
            return [(Part("each span's time under both settings appears here", "muted"),)]
        if not state.result.spans:
            return _cells(state.result, height, view.snapshot.loop)
        words = _setting_words(state.result.design.cells, view.snapshot.loop.switches)
        idle, loop = view.table.idle, view.snapshot.loop
        spans = tuple(span for span in state.result.spans if span.name not in idle or span.first_ms or span.second_ms)
        self._left_out = 0 if self.table.is_arranged else max(0, len(spans) - max(1, height - 1))
        return _span_rows(spans, loop.spans, words, width, height, self.table)


def _cells(result: Result, height: int, loop: Loop) -> list[Row]:
    head = "mean cycle" if result.by_means else "median cycle"
    if loop.is_swarm:
        head += " ms"
    rows = [(Part(f"{head:>15}  the first setting, then changes from it", "muted"),)]
    first = result.design.cells[0]
    return rows + [
        (
            Part(f"{milliseconds(ms) if loop.is_swarm else duration(ms):>15}  "),
            Part(", ".join(differences(toggles, first, loop.switches)) or loop.in_words(toggles), "muted"),
        )
        for toggles, ms in list(zip(result.design.cells, result.cell_ms, strict=True))[: height - 1]
    ]


class ShownRatio(NamedTuple):
    span: SpanResult
    depth: int


def _figure(shown: ShownRatio, name: str) -> float | None:
    return None if shown.span.ratio is None else float(getattr(shown.span.ratio, name))


def _first_figure(state: ExperimentState, name: str) -> float | None:
    """Return the attribute `name` of the experiment's first measured ratio, or None if there is no result yet."""
    return None if state.result is None else float(getattr(state.result.contrasts[0].ratio, name))


def _columns(words: Sequence[str]) -> tuple[Column[ShownRatio], ...]:
    first, second = words
    return (
        Column("span", lambda shown: shown.span.name),
        Column(f"ms, {first}", lambda shown: shown.span.first_ms),
        Column(f"ms, {second}", lambda shown: shown.span.second_ms),
        *(Column(name, partial(_figure, name=name)) for name in ("ratio", "low", "high")),
    )


def _depth(tree: SpanTree, name: str) -> int:
    if name in tree:
        return tree.depths[tree.index[name]]
    return DEPTH[INDEX[OWN_PARENT]] + 1 + name.count("/") if tree.is_swarm and name != UNTIMED else 1


def _span_rows(
    spans: Sequence[SpanResult], tree: SpanTree, words: Sequence[str], width: int, height: int, table: Table[ShownRatio]
) -> list[Row]:
    """Return the table that compares each span's time under both settings. If it exceeds `height`, keep only the spans
    that changed most, unless the user has sorted or filtered it."""
    table.columns = columns = _columns(words)
    place = {name: at for at, name in enumerate(tree.family(tree.root))} | {UNTIMED: len(tree.depths)}
    spans = sorted(spans, key=lambda span: place.get(span.name, place.get(OWN_PARENT, len(place)) + 0.5))
    whole_ms = spans[0].first_ms
    order: Sequence[int] = range(len(spans))
    if len(spans) > height - 1 and not table.is_arranged:
        order = _most_changed(spans, tree, max(1, height - 1))
    words = [word.removeprefix("msgpack-")[:9] for word in words]
    cells = max(8 if tree.is_swarm else 9, *(len(word) + 1 for word in words))
    name = min(36 if tree.is_swarm else 44, max(12, width - 31 - 2 * cells))
    bar = width - name - 31 - 2 * cells
    shown = table.show([ShownRatio(spans[k], _depth(tree, spans[k].name)) for k in order], 1, height - 1)
    reach = reach_of([each.span.ratio for each in shown if each.span.ratio is not None])
    header = (
        table.head("span", f"{'span':<{name}}"),
        *(table.head(column.name, word.rjust(cells)) for column, word in zip(columns[1:3], words, strict=True)),
        table.head("ratio", f"{'ratio':>8}"),
        Part(f"  {'95 % interval':<{_interval_cells(bar)}}{'alone':>6}", "muted"),
    )
    return [header, *(_span_row(*each, tree, whole_ms, name, cells, bar, reach) for each in shown)]


def _most_changed(spans: Sequence[SpanResult], tree: SpanTree, count: int) -> list[int]:
    """Return the indices of the `count` spans whose own time changed most, each preceded by its parents."""
    paths: list[list[int]] = []
    for k, span in enumerate(spans):
        paths.append([*(paths[-1][: _depth(tree, span.name)] if paths else ()), k])
    paths.sort(key=lambda path: -abs(spans[path[-1]].first_own_ms - spans[path[-1]].second_own_ms))
    return sorted(list(dict.fromkeys(k for path in paths for k in path))[:count])


def _span_row(
    span: SpanResult, depth: int, tree: SpanTree, whole_ms: float, name: int, cells: int, bar: int, reach: float
) -> Row:
    times = span.first_ms, span.second_ms
    if tree.is_swarm:
        label = " " * (2 if name >= 36 else 1) * depth + span.name
        parts = [Part(f"{shortened(label, name - 1)} ", "strong" if depth == 0 else "plain" if depth == 1 else "muted")]
        parts += [Part(f"{milliseconds(ms) if ms else '–':>{cells}}") for ms in times]
    else:
        parts = name_cell(span.name, name, "plain" if depth else "strong", depth)
        parts += [Part(f"{duration(ms) if ms else '–':>{cells}}") for ms in times]
    alone = _alone(span, depth, whole_ms) if is_sequential(tree, span.name) else Part(f"{'–':>6}", "muted")
    ratio = span.ratio
    if ratio is None:
        return (*parts, Part(f"{'–':>8}  {'':<{_interval_cells(bar)}}", "muted"), alone)
    style = "good" if ratio.low > 1.0 else "error" if ratio.high < 1.0 else "muted"
    mark = "faster" if ratio.low > 1.0 else "slower" if ratio.high < 1.0 else ""
    digits = 2 if ratio.ratio < 1_000.0 else 0
    parts += [
        Part(f"{ratio.ratio:>8.{digits}f}", style),
        Part(f"  {'–' if ratio.half_width > VAGUE else f'{ratio.low:.{digits}f}–{ratio.high:.{digits}f}':<15}", style),
    ]
    if bar < _BAR_CELLS_MIN:
        return (*parts, alone)
    return (*parts, Part(f"{mark:<7}", style), alone, Part(f" {interval_line(ratio, bar - 8, reach)}", style))


def _interval_cells(bar: int) -> int:
    """Return the width of the confidence interval column. It also shows the verdict if `bar` is wide enough to draw."""
    return 15 if bar < _BAR_CELLS_MIN else 22


def _alone(span: SpanResult, depth: int, whole_ms: float) -> Part:
    """Format the cycle's speed-up if only this span's exclusive time had changed (Amdahl's law)."""
    if depth == 0 or whole_ms <= 0.0 or not span.second_own_ms or not span.first_own_ms:
        return Part(f"{'':>6}")
    gain = amdahl(min(1.0, span.first_own_ms / whole_ms), span.first_own_ms / span.second_own_ms)
    return Part(f"{gain:>5.2f}×", "muted" if abs(gain - 1.0) < 0.01 else "plain")


class ResultsPanel(TablePanel):
    """Finished experiments of this session, the latest first."""

    def new_table(self) -> Table[ExperimentState]:
        return Table(
            lambda state: RowKey("experiment", str(state.started_ns)),
            (
                Column("ended", lambda state: clock(state.ended_ns)),
                Column("experiment", lambda state: state.label),
                *(Column(name, partial(_first_figure, name=name)) for name in ("ratio", "low", "high")),
                Column("replicates", lambda state: state.replicates),
            ),
        )

    def heading(self, view: View) -> str:
        return "Results kept in the session"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        if not view.results:
            return [(Part("none yet", "muted"),)]
        return [_result_row(state, width) for state in self.table.show(view.results[::-1], 0, height)]


def _result_row(state: ExperimentState, width: int) -> Row:
    wide = width >= 60
    head = [Part(f"{clock(state.ended_ns)} ", "muted")] if wide else []
    room = max(7, width - 44 - (9 if head else 0))
    label = with_mode_names(state.label)
    label = label if len(label) <= room else shortened(_short_label(state), room)
    faults = _faults(state)
    head.append(Part(f"{label:<{room}}", "strong"))
    head.append(Part("!" if faults else " ", "warning"))
    if state.result is None:
        return (*head, Part(state.failure or "no result", "warning"))
    main = state.result.main
    if len(state.result.design.cells) == 2 and fill_clause(main.verdict, main.fills):
        fills = "worse" if fill_harm(main.fills) else "better"
        head += [Part(f"{main.ratio.ratio:.2f}×", "strong"), Part(f", but {fills} fills", "warning")]
    elif len(state.result.design.cells) == 2:
        head += verdict_parts(state.result.main)
    else:
        # One line has room only for main effects. The panel above shows the latest experiment's interactions.
        head += [Part(" "), *(part for each in state.result.main_effects for part in _brief(each, wide))]
        head[-1] = head[-1]._replace(text=head[-1].text.rstrip())
    if state.accepted is not None:
        faults.append("ended early")
    return (*head, Part(f"  {plain(', '.join(faults))}", "warning")) if wide and faults else tuple(head)


def _setting_words(cells: Sequence[Toggles], switches: Sequence[OwnSwitch] = ()) -> tuple[str, ...]:
    return tuple(map(with_mode_names, setting_words(cells, switches)))


def _short_label(state: ExperimentState) -> str:
    words = _setting_words(state.cells) if len(state.cells) == 2 and len(state.keys) > 1 else ()
    return "all on" if words == ("all off", "all on") else " ".join(state.keys)


def _brief(each: ContrastResult, wide: bool) -> list[Part]:
    parts = [Part(f"{each.contrast.name} ", "strong"), Part(f"{each.ratio.ratio:.2f}×  ")]
    return [*parts, Part(f"({each.ratio.low:.2f}–{each.ratio.high:.2f})  ", "muted")] if wide else parts


def _faults(state: ExperimentState) -> list[str]:
    faults = CaptionKind.FAULT.among(state.captions)
    if state.condition is not Condition.NONE:
        faults.append(str(state.condition))
    return [*faults, OVERLOAD_CAPTION] if state.overload_warning else faults
