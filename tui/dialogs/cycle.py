"""`L`: the dialog for choosing another function or loop as a profiled program's cycle."""

from __future__ import annotations

from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import OptionList, Static

from core.model.program import ProgramStatus
from tui.figures import percent
from tui.widgets.panel import titled_box
from tui.widgets.program.labels import label


class CycleDialog(ModalScreen[str | None]):
    """Dismissed with a candidate's name, or None if cancelled."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape,q", "dismiss", "cancel")]

    def __init__(self, program: ProgramStatus) -> None:
        super().__init__()
        self._chosen = program.chosen or program.loop.spans.root
        self._candidates = [each for each in program.candidates if each.repeats]

    def compose(self) -> ComposeResult:
        with titled_box("Choose the cycle", "enter chooses · escape closes"):
            yield Static(
                "These functions and loops (@ line) repeat, and take this share of the run. "
                "With another cycle, the figures start again."
            )
            yield OptionList(
                *(
                    Text(
                        f"{'●' if each.name == self._chosen else '○'} {percent(each.share):>5}  {label(each.name, 50)}"
                    )
                    for each in self._candidates
                )
            )

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        self.dismiss(self._candidates[event.option_index].name)
