"""The seek bar of a replay: speed, position and length, with marks for toggle changes and faults."""

from __future__ import annotations

from typing import Final

from tui.session import Playback
from tui.view import View
from tui.widgets.panel import Panel, Part, Row

SEVERAL: Final = "*"
FAULT: Final = "×"


class SeekBar(Panel):
    """A replay's seek bar, with marks for toggle changes and faults. A click seeks to that position or mark."""

    def __init__(self, recording: Playback) -> None:
        super().__init__()
        self.styles.height = 1
        self._recording = recording
        self._length_ns = max(1, recording.last_ns - recording.first_ns)
        self._toggles, self._faults = recording.toggle_marks(), recording.fault_marks()
        self._track: list[Part] = []

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        recording = self._recording
        length = _minutes(self._length_ns)
        position = _minutes(view.now_ns - recording.first_ns).rjust(len(length))
        speed = "end" if view.now_ns >= recording.last_ns else f"{recording.speed:g}×" if recording.speed else "paused"
        left = f" {speed:>6}  {position} / {length} "
        legend = f"  letter: key  {SEVERAL} several  {FAULT} fault " if width >= 100 else " "
        cells = max(1, width - len(left) - len(legend))
        if len(self._track) != cells:
            self._track = self._marked_track(cells)
        here = self._cell(view.now_ns, cells)
        played = (
            part._replace(text="━", style="accent") if part.style == "muted" else part for part in self._track[:here]
        )
        head = self._track[here]._replace(text="●", style="accent")
        return [(Part(left, "strong"), *played, head, *self._track[here + 1 :], Part(legend, "muted"))]

    def _cell(self, at_ns: int, cells: int) -> int:
        return min(cells - 1, max(0, (at_ns - self._recording.first_ns) * cells // self._length_ns))

    def _marked_track(self, cells: int) -> list[Part]:
        """Return the bar's cells, with marks for toggle changes and faults. A cell with both shows the fault."""
        times_ns = (self._recording.first_ns + (2 * at + 1) * self._length_ns // (2 * cells) for at in range(cells))
        track = [Part("─", "muted", f"app.seek_to({at_ns})") for at_ns in times_ns]
        for at_ns, key in self._toggles:
            cell = self._cell(at_ns, cells)
            text = key if key and track[cell].text in ("─", key) else SEVERAL
            track[cell] = Part(text, "strong", f"app.seek_to({at_ns})")
        for at_ns in self._faults:
            track[self._cell(at_ns, cells)] = Part(FAULT, "error", f"app.seek_to({at_ns})")
        return track


def _minutes(duration_ns: int) -> str:
    """Format a duration as `2:05` or `1:02:05`."""
    minutes, seconds = divmod(max(0, duration_ns) // 1_000_000_000, 60)
    return f"{minutes // 60}:{minutes % 60:02}:{seconds:02}" if minutes >= 60 else f"{minutes}:{seconds:02}"
