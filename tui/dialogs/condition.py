"""`i`: the dialog for choosing the condition to inject into the whole swarm."""

from __future__ import annotations

from typing import ClassVar, Final

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import OptionList, Static

from core.model.conditions import Condition
from tui.widgets.panel import titled_box

CONDITIONS: Final = tuple(Condition)
EXPLANATION: Final = (
    "Link delays are one way, between all nodes and gateways. A condition adds to --link and --venue-latency-ms, and "
    "stays until you choose another. Each one has its own statistics."
)


class ConditionDialog(ModalScreen[Condition | None]):
    """Chooses a condition. Dismissed with the choice, or None if cancelled."""

    BINDINGS: ClassVar[list[BindingType]] = [
        *(Binding(str(number), f"choose({number})", each.value) for number, each in enumerate(CONDITIONS)),
        Binding("escape,q", "dismiss", "cancel"),
    ]

    def __init__(self, current: Condition) -> None:
        super().__init__()
        self._current = current

    def compose(self) -> ComposeResult:
        with titled_box("Inject a condition", "digit or enter: choose · escape closes"):
            yield Static(Text(" " * 6 + _columns("condition", "adds", "keys to try"), "dim"))
            yield OptionList(*map(self._row, CONDITIONS))
            yield Static(EXPLANATION)

    def _row(self, condition: Condition) -> Text:
        effect = condition.effect
        mark = "●" if condition is self._current else "○"
        columns = _columns(condition.value, str(effect), " ".join(effect.favours))
        return Text.assemble((f" {CONDITIONS.index(condition)} ", "reverse"), f" {mark} {columns}")

    def on_mount(self) -> None:
        self.query_one(OptionList).highlighted = CONDITIONS.index(self._current)

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        self.action_choose(event.option_index)

    def action_choose(self, number: int) -> None:
        self.dismiss(CONDITIONS[number])


def _columns(name: str, effect: str, keys: str) -> str:
    return f"{name:<18}{effect:<27}{keys}"
