"""What the last key did: rounds, messages and bytes per cycle, the time of its stage, and that of the whole cycle."""

from __future__ import annotations

from typing import Final

from core.analysis.advice import unmet_condition
from core.analysis.before_after import Change, KeyFigures, Timing
from core.analysis.stages import WHOLE
from core.runtime.plain_text import byte_count, duration
from tui.figures import percent, time_change
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.panel import NO_KEY, Panel, Part, Row, first_fitting, fold, key_part
from tui.widgets.toggles import change_label, speed_parts

NAME_CELLS: Final = 12
SMALL_SHARE: Final = 0.1
"""A stage below this share of the cycle cannot change the whole cycle by more than its usual noise."""
COUNT_NOISE: Final = 0.05
"""Messages and bytes vary by about this much with the number of orders."""
TRAFFIC_KEYS: Final = frozenset("bmo")
"""The keys that are meant to change the number of messages."""


class EffectPanel(Panel):
    mode = Mode()

    def heading(self, view: View) -> str:
        if view.change is None:
            return "Effect of a key"
        titles = (
            f"Last key: {change_label(view.change, view.snapshot.loop.switches, short)}" for short in (False, True)
        )
        return next((title for title in titles if len(title) + 4 <= self.size.width), " ".join(view.change.keys))

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        change = view.change
        if view.is_experiment_elsewhere:
            return fold((Part("Another operator's experiment sets the toggles.", "muted"),), width, 0)
        if view.experiment is not None and view.experiment.running:
            show = key_part("2", "app.show('compare')")
            return fold(
                (Part("An experiment sets the toggles. ", "muted"), show, Part(" shows it.", "muted")), width, 0
            )
        if change is None:
            return _invitation(self.mode, width)
        rows = [] if change.figures is None else _figure_rows(change, change.figures, width)
        notes = [fold(note, width, 0) for note in _notes(view, change, self.mode)]
        if rows and len(rows) + sum(map(len, notes)) < height:
            rows.append(())
        for note in notes:
            if len(rows) + len(note) <= height:
                rows += note
        return rows


def _invitation(mode: Mode, width: int) -> list[Row]:
    rows: list[Row] = [(Part("No change to compare yet.", "muted"),)]
    if mode.read_only:
        return rows
    b, s, m = (key_part(key, f"app.press('{key}')") for key in "bsm")
    keys = (Part("Press "), b, Part(", "), s, Part(" or "), m, Part(" to see what it does."))
    tour = (key_part("T", "app.guide"), Part(" gives you a guided minute."))
    return [*rows, (), *fold(keys, width, 0), tour * (mode.own_keys.get("app.guide") != NO_KEY)]


def _figure_rows(change: Change, figures: KeyFigures, width: int) -> list[Row]:
    before, after = figures.before, figures.after
    counts = (
        ("rounds", before.rounds, after.rounds, "{:,}".format),
        ("messages", before.messages, after.messages, "{:,}".format),
        ("bytes", before.bytes_on_wire, after.bytes_on_wire, byte_count),
    )
    cells = [(name, f"{show(old)} → {show(new)}", [_count_change(old, new)]) for name, old, new, show in counts]
    times = [(figures.stage.name, figures.stage_time), (WHOLE.name, change.cycle_time)]
    cells += [(name, _times(found), speed_parts(found, change.is_measuring)) for name, found in times if found]
    name_cells = max(NAME_CELLS, *(len(name) + 1 for name, _, _ in cells))
    value_cells = max(len(value) for _, value, _ in cells) + (1 if width < 56 else 3)
    rows = []
    for name, value, verdict in cells:
        head = (Part(name.ljust(name_cells)), Part(value.ljust(value_cells), "strong"))
        # If the interval does not fit, drop the word "faster" first.
        brief = [part._replace(text=part.text.replace(" faster", "")) for part in verdict]
        rows.append(first_fitting(width, (*head, *verdict), (*head, *brief), (*head, *verdict[:1])))
    return rows


def _times(found: Timing) -> str:
    if min(found.before_ms, found.after_ms) == 0.0:
        return f"{duration(found.before_ms)} → {duration(found.after_ms)}"
    return time_change(found.before_ms, found.after_ms)


def _count_change(before: int, after: int) -> Part:
    if before == after or not before:
        return Part("same" if before == after else "", "muted")
    change = after / before - 1.0
    if change >= 1.0:
        return Part(f"{after / before:.{0 if change >= 9.0 else 1}f}× as many", "loss")
    if abs(change) < COUNT_NOISE:
        return Part("about the same", "muted")
    return Part(f"{percent(abs(change))} {'fewer' if change < 0.0 else 'more'}", "good" if change < 0.0 else "loss")


def _notes(view: View, change: Change, mode: Mode) -> list[Row]:
    """Return the caveats needed to interpret the figures, the most important first."""
    texts, figures = [], change.figures
    if len(change.keys) == 1:
        texts.append(unmet_condition(change.keys[0], view.snapshot))
    cycle = change.cycle_time
    if change.ended and (cycle is None or cycle.is_rough):
        texts.append(f"Measuring stopped early: {change.ended}.")
    if figures is None or cycle is None:
        return [(Part(text, "warning"),) for text in texts if text]
    if figures.is_compiling:
        texts.append("Kernels were still compiling, so the times are rough.")
    notes: list[Row] = [(Part(text, "warning"),) for text in texts if text]
    stage = figures.stage_time
    share = max(stage.before_ms, stage.after_ms) / cycle.before_ms
    if 0.0 < share < SMALL_SHARE and not cycle.is_sure:
        text = f"{figures.stage.name.capitalize()} is only {percent(share)} of the cycle."
        notes.append((Part(text, "muted"),))
    is_doubtful = any(each.interval and each.interval.excludes_one and not each.is_sure for each in (stage, cycle))
    measure = (
        () if mode.read_only or view.tour else (Part(" "), key_part("a", "app.experiment"), Part(" tests it.", "muted"))
    )
    if is_doubtful:
        notes.append((Part("A ratio with ? may be machine noise.", "muted"), *measure))
    elif cycle.is_rough and not (change.is_measuring or change.ended):
        notes.append((Part("≈ Few cycles ran before the key.", "muted"), *measure))
    if not TRAFFIC_KEYS.intersection(change.keys) and abs(figures.after.messages - figures.before.messages) > 1:
        notes.append((Part("Messages also vary with the machine's load.", "muted"),))
    sizes = f"Medians of {figures.before.cycles} → {figures.after.cycles} cycles; (95 % interval)."
    return [*notes, (Part(sizes, "muted"),)]
