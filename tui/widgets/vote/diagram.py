"""Draws one round as a space-time diagram: a lane per node, time from left to right, and a line per message."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from core.timing.rounds.model import Lane, LaneState, MessageKind, Purpose, Round, RoundMessage, WorkKind
from tui.widgets.panel import Part, Row, fit, row_cells
from tui.widgets.vote.canvas import Canvas, Point
from tui.widgets.vote.round_text import lane_notes, troubles

LABEL_CELLS: Final = 9
_END_CELLS: Final = 15
"""Room after the end of the longest round, for its last marks and the word `committed`."""
_TICK_CELLS_MIN: Final = 10
_FULL_NAMES_CELLS: Final = 80
"""Below this width all rounds use the short names, so that two rounds do not name one message differently."""
_WORK: Final = {WorkKind.CHECK: ("█", "consensus"), WorkKind.SYNC: ("▒", "orders")}
"""The fill and the style of each kind of work."""
_DOTTED_LANES_MAX: Final = 5
"""With more lanes, only the numbered messages have lines, because the others would hide them."""
_NAMES: Final = {
    MessageKind.GIVE_UP: "vote to replace the leader",
    MessageKind.POLL: "compare plans",
    MessageKind.STANCE: "reply",
    MessageKind.PLAN_REFUSAL: "refusal",
}
_SHORT_NAMES: Final = {
    MessageKind.GIVE_UP: "replace leader",
    MessageKind.CHECK_REQUEST: "request",
    MessageKind.ACKNOWLEDGEMENT: "ack",
    MessageKind.CERTIFICATE: "cert.",
    MessageKind.FINAL_VOTE: "final",
    MessageKind.COMMIT_NOTICE: "notice",
    MessageKind.PRE_VOTE_REQUEST: "ask",
    MessageKind.BALLOT_REQUEST: "ask",
    MessageKind.POLL: "compare",
    MessageKind.STANCE: "reply",
    MessageKind.PLAN_REFUSAL: "refusal",
}


class Scale(NamedTuple):
    cells: int
    cell_ns: float

    @classmethod
    def of(cls, rounds: Sequence[Round], width: int) -> Scale:
        """Return one scale for all `rounds`, which leaves room in `width` for their labels and notes."""
        notes = max((row_cells(lane_notes(vote, lane)) for vote in rounds for lane in vote.lanes), default=0)
        cells = max(_END_CELLS + 1, width - LABEL_CELLS - min(notes, 2 * width // 5))
        longest_ns = max(1_000, *map(_length_ns, rounds))
        return cls(cells, longest_ns / (cells - _END_CELLS))

    def column(self, at_ns: int) -> float:
        return max(0, at_ns) / self.cell_ns

    def axis(self) -> Row:
        ticks_ns = (factor * 10**power for power in range(20) for factor in (1, 2, 5))
        tick_ns = next(each for each in ticks_ns if self.column(each) >= _TICK_CELLS_MIN)
        text = ""
        for at_ns in range(0, int(self.cells * self.cell_ns), tick_ns):
            longer = text.ljust(int(self.column(at_ns))) + f"╵{at_ns / 1e6:,g} ms"
            if len(longer) <= self.cells:
                text = longer
        return (Part("time →".ljust(LABEL_CELLS) + text, "muted"),)


def _length_ns(vote: Round) -> int:
    if vote.length_ns is not None:
        return vote.length_ns
    return max((each.received_ns or each.sent_ns or 0 for each in vote.messages), default=0)


def _outcome(vote: Round) -> Part:
    if vote.is_refused:
        return Part("× refused", "error")
    return Part("✓ elected" if vote.is_election else "✓ committed", "good")


class Diagram:
    """One round, with the leader's lane first and `gap` rows between lanes.

    If there are more than `lanes_max` nodes, the least notable ones share the last lane.
    """

    def __init__(self, vote: Round, scale: Scale, *, lanes_max: int, gap: int) -> None:
        self._vote = vote
        self._scale = scale
        self._gap = gap
        self._path = [message for message in vote.messages if message.is_on_path]
        lanes = sorted(vote.lanes, key=self._rank)
        kept = len(lanes) if len(lanes) <= lanes_max else lanes_max - 1
        self._own = sorted(lanes[:kept], key=lambda lane: (lane.node != vote.leader, lane.node))
        self._merged = lanes[kept:]
        self._row_of = {lane.node: at * (gap + 1) for at, lane in enumerate(self._own)}
        self._row_of |= {lane.node: kept * (gap + 1) for lane in self._merged}
        self._height = max(self._row_of.values(), default=0) + 1
        self._canvas = Canvas(scale.cells, self._height)
        self._marked: set[tuple[int, int]] = set()
        """The column and row of each cell that later marks must not cover."""

    def _rank(self, lane: Lane) -> tuple[bool, bool, bool]:
        is_on_path = any(message.sender == lane.node for message in self._path)
        return lane.node != self._vote.leader, not troubles(self._vote, lane), not is_on_path

    def rows(self) -> list[Row]:
        """Return a row that names the numbered messages, and then the lanes."""
        self._draw()
        labels = {self._row_of[lane.node]: self._label(lane) for lane in self._own}
        notes = {self._row_of[lane.node]: lane_notes(self._vote, lane) for lane in self._own}
        if self._merged:
            labels[self._height - 1] = Part(f"{len(self._merged)} others", "muted")
            if troubled := sum(bool(troubles(self._vote, lane)) for lane in self._merged):
                notes[self._height - 1] = (Part(f" {troubled} unusual", "warning"),)
        rows = [self._path_names()]
        for row in range(self._height):
            label = fit((labels.get(row, Part("")),), LABEL_CELLS)
            rows.append((*label, *self._canvas.row(row), *notes.get(row, ())))
        return rows

    def _label(self, lane: Lane) -> Part:
        if lane.node == self._vote.leader:
            return Part(f"leader {lane.node}", "strong")
        return Part(f"node {lane.node}", "warning" if troubles(self._vote, lane) else "plain")

    def _path_names(self) -> Row:
        """Name the messages that the round waited for, each as near to its line as the others allow."""
        names = [f"{number} {_NAMES.get(each.kind, each.kind)}  " for number, each in enumerate(self._path, 1)]
        if self._scale.cells < max(_FULL_NAMES_CELLS, len("".join(names))):
            names = [f"{number} {_SHORT_NAMES.get(each.kind, each.kind)} " for number, each in enumerate(self._path, 1)]
        if self._scale.cells < len("".join(names).rstrip()):
            cells = max(3, self._scale.cells // len(names))
            names = [name if len(name) <= cells else f"{name[: cells - 2]}… " for name in names]
        text = ""
        for at, message in enumerate(self._path):
            last_column = self._scale.cells - len("".join(names[at:]))
            column = int(self._scale.column(message.sent_ns or 0))
            text = text.ljust(min(column, last_column)) + names[at]
        return (Part(" " * LABEL_CELLS + text.rstrip(), "accent"),)

    def _has_dotted_line(self, message: RoundMessage) -> bool:
        has_room = self._gap > 0 and len(self._vote.lanes) <= _DOTTED_LANES_MAX
        is_on_scale = self._scale.column(message.received_ns or 0) < self._scale.cells
        return has_room and is_on_scale and message.purpose is Purpose.OWN

    def _draw(self) -> None:
        others = [message for message in self._vote.messages if not message.is_on_path]
        for message in filter(self._has_dotted_line, others):
            self._draw_line(message)
        for lane in self._vote.lanes:
            stroke = "─" if lane.state is LaneState.MEASURED else "╌"
            self._canvas.write(0, self._row_of[lane.node], stroke * self._scale.cells, "time-below")
        for message in self._path:
            self._draw_line(message)
        for lane in self._own:
            self._draw_work(lane)
        self._draw_milestones()
        for message in others:
            self._draw_arrival(message)

    def _point(self, node: int, at_ns: int | None) -> Point | None:
        if at_ns is None or node not in self._row_of:
            return None
        return Point(self._scale.column(at_ns), self._row_of[node])

    def _draw_line(self, message: RoundMessage) -> None:
        start = self._point(message.sender, message.sent_ns)
        end = self._point(message.receiver, message.received_ns)
        if start is not None and end is not None:
            self._canvas.line(start, end, "accent" if message.is_on_path else "time", is_solid=message.is_on_path)

    def _draw_arrival(self, message: RoundMessage) -> None:
        point = self._point(message.receiver, message.sent_ns if message.is_lost else message.received_ns)
        if point is None:
            return
        mark = Part("×", "error") if message.is_lost else Part("•")
        column = int(point.column)
        if column >= self._scale.cells:
            column = self._scale.cells - 1
            mark = Part("»", "muted")
        if (column, point.row) not in self._marked:
            self._canvas.write(column, point.row, mark.text, mark.style)

    def _draw_work(self, lane: Lane) -> None:
        """Draw a node's checks and syncs. Each is at least two cells wide, because an arrival covers the first."""
        check_cells = range(0)
        for work in lane.work:
            fill, style = _WORK[work.kind]
            first = int(self._scale.column(work.start_ns))
            if work.kind is WorkKind.CHECK:
                check_cells = range(first, first + 2)
            elif first in check_cells:
                first = check_cells.stop  # In a single round, the sync follows at once and would hide the check.
            end = max(first + 2, round(self._scale.column(work.end_ns)))
            cells = min(end, self._scale.cells) - first
            self._canvas.write(first, self._row_of[lane.node], fill * cells, style)
            margin = (cells - len(work.kind)) // 2
            if margin >= 2:
                self._canvas.write(first + margin, self._row_of[lane.node], work.kind, f"{style}-label")

    def _draw_milestones(self) -> None:
        """Mark the numbered arrivals, the quorums and the commits."""
        vote = self._vote
        marks = [(each.receiver, each.received_ns, Part(str(at), "tab")) for at, each in enumerate(self._path, 1)]
        marks += [(quorum.node, quorum.at_ns, Part("◆", "strong")) for quorum in vote.quorums]
        marks += [(lane.node, lane.committed_ns, Part("✓", "good")) for lane in self._own if lane.node != vote.leader]
        marks.append((vote.leader, vote.length_ns, _outcome(vote)))
        for node, at_ns, mark in sorted(marks, key=lambda each: each[1] or 0):
            point = self._point(node, at_ns)
            if point is None:
                continue
            column = int(point.column)
            while (column, point.row) in self._marked:
                column += 1
            self._canvas.write(column, point.row, mark.text, mark.style)
            self._marked.update((column + at, point.row) for at in range(len(mark.text)))


def legend(width: int, *, has_losses: bool) -> Row:
    entries = [
        (Part("1", "tab"), "message that was waited for", "awaited"),
        (Part("•"), "other message", "message"),
        (Part(*_WORK[WorkKind.CHECK]), "risk check", "check"),
        (Part(*_WORK[WorkKind.SYNC]), "disk sync", "disk sync"),
        (Part("◆", "strong"), "quorum", "quorum"),
        (Part("✓", "good"), "done", "done"),
        (Part("»", "muted"), "arrives later", "later"),
    ]
    if has_losses:
        entries.append((Part("×", "error"), "lost", "lost"))
    full = tuple(part for mark, text, _ in entries for part in (mark, Part(f" {text}  ", "muted")))
    if row_cells(full) <= width:
        return full
    return tuple(part for mark, _, text in entries for part in (mark, Part(f" {text} ", "muted")))
