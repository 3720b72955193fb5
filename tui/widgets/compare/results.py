"""The panel that lists the session's finished experiments."""

from __future__ import annotations

from functools import partial

from rich.cells import cell_len

from core.analysis.captions import CaptionKind
from core.analysis.experiment_log import ExperimentState
from core.analysis.overload import OVERLOAD_CAPTION
from core.model.conditions import Condition
from tui.figures import clock, plain
from tui.view import View
from tui.widgets.compare.words import ExperimentWords, effect_parts, range_words
from tui.widgets.panel import Part, Row, first_fitting, fit
from tui.widgets.table import Column, RowKey, Table
from tui.widgets.table_panel import TablePanel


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
        return f"Results kept in the session: {len(view.results)}" if view.results else "Results kept in the session"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        if not view.results:
            return [(Part("none yet", "muted"),)]
        states = self.table.show(view.results[::-1], 0, height)
        return [_row(state, ExperimentWords(state, view.snapshot.loop), width) for state in states]


def _first_figure(state: ExperimentState, name: str) -> float | None:
    """Return the attribute `name` of the experiment's first measured ratio, or None if there is no result yet."""
    return None if state.result is None else float(getattr(state.result.contrasts[0].ratio, name))


def _row(state: ExperimentState, words: ExperimentWords, width: int) -> Row:
    caveats = _faults(state)
    parts = [Part(clock(state.ended_ns), "muted"), Part(" ! " if caveats else "   ", "warning")]
    title = (*fit([Part(words.title, "strong")], min(cell_len(words.title), width // 2 + 10)), Part("  "))
    if state.result is None:
        return (*parts, *title, Part(plain(state.failure) or "no result", "warning"))
    if state.accepted is not None or state.failure:
        caveats.append("ended early")
    warning = Part(plain(", ".join(caveats)), "warning")
    if len(state.cells) > 2:
        for effect in state.result.main_effects:
            parts += [Part(f"{words.new_value(effect.contrast.name)} ", "strong"), *effect_parts(effect), Part("  ")]
        return (*parts, warning)
    parts += [*title, *effect_parts(state.result.main), Part("  ")]
    interval = Part(f"{range_words(state.result.main.ratio)}  ", "muted")
    return first_fitting(width, (*parts, interval, warning), (*parts, warning))


def _faults(state: ExperimentState) -> list[str]:
    faults = CaptionKind.FAULT.among(state.captions)
    if state.condition is not Condition.NONE:
        faults.append(str(state.condition))
    return [*faults, OVERLOAD_CAPTION] if state.overload_warning else faults
