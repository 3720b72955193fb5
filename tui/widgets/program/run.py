"""A program's whole run: its cycles beside everything else that it did."""

from __future__ import annotations

from core.model.program import RunKind, RunPart
from core.model.text.plain_text import duration
from tui.figures import percent
from tui.view import View
from tui.widgets.panel import Panel, Part, Row, first_fitting, key_part
from tui.widgets.program.labels import label, name_cell
from tui.widgets.spans import bar


def _parts(view: View) -> tuple[RunPart, ...]:
    return view.snapshot.program.run if view.snapshot.program is not None else ()


def outside_line(view: View, width: int) -> Row:
    """Return a warning if a function outside the cycles computes for longer than they take; otherwise no parts."""
    if view.snapshot.program is None or (busiest := view.snapshot.program.busiest_outside) is None:
        return ()
    text = Part(f"Outside the cycles: {label(busiest[0], width - 40)}, {percent(busiest[1])} of the run.", "strong")
    link = Part(" "), key_part("5", "app.show('profile')"), Part(" shows the whole run.", "muted")
    return first_fitting(width, (text, *link), (text,))


class RunPanel(Panel):
    """Lists the parts of the run, the largest first. Those that do not fit are summed in the last row."""

    def heading(self, view: View) -> str:
        total_ms = sum(part.ms for part in _parts(view))
        return f"Whole run: {duration(total_ms)}; ~ marks sampled times" if total_ms else "Whole run"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        parts = list(_parts(view))
        if not (total_ms := sum(part.ms for part in parts)):
            return [(Part("It is shown once a cycle has been measured.", "muted"),)]
        if len(parts) > height:
            parts[height - 1 :] = [RunPart(RunKind.OTHER, "", sum(part.ms for part in parts[height - 1 :]))]
        name, cells = min(44, width // 3), width // 8
        rows: list[Row] = []
        for part in parts:
            time = "~" * part.is_sampled + duration(part.ms)
            marks = bar(part.ms, part.ms + part.overlapping_ms, 0.0, total_ms, cells, False)
            figures = Part(f"{percent(part.ms / total_ms):>5}{time:>10} ")
            rows.append((*name_cell(part.name, name), figures, *marks, Part(f" {part.remark}", "muted")))
        return rows
