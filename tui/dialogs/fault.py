"""`f`: the dialog for choosing a node and the fault to inject into it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import Static

from core.model.records import SLOW_MS, Fault, GatewayRow
from core.model.verification import Verification
from core.observe.client.order_checks import UNKNOWN_CHECKS, Checked, OrderChecks
from core.session.store import GATEWAY_ID
from tui.widgets.panel import titled_box

KILL = "kill"
FAULTS: dict[str, tuple[str, str]] = {
    "k": (KILL, "kill the process; the supervisor starts it again"),
    "p": (Fault.PAUSED, "pause the process"),
    "c": (Fault.CUT, "cut it off from the other nodes"),
    "s": (Fault.SLOW, f"send {SLOW_MS:g} ms late to other nodes"),
    "x": (Fault.SILENT, "stay silent: receive everything, send nothing"),
    "e": (Fault.EQUIVOCATING, "equivocate: vote both ways, in Byzantine rounds only"),
    "l": (Fault.LYING, "lie: sign the opposite of its own verdict"),
    "o": (Fault.OVERLIMIT, "propose orders outside the limits while it leads"),
    "i": (Fault.INVENTING, "invent a small trade at every step while it leads"),
    "r": (Fault.NONE, "restore: end the fault"),
}
"""The fault (or `kill`) and its description, by key."""
LIVE_FAULTS: dict[str, tuple[str, str]] = {
    "n": (Fault.NO_PRICES, "get no prices from the exchange"),
    "t": (Fault.LATE_PRICES, "get every price two steps late"),
    "w": (Fault.WRONG_PRICES, "get prices that are 1 % too high"),
}
"""Additional faults for a live market."""


class Ordered(NamedTuple):
    node: int
    fault: str

    @property
    def question(self) -> str:
        if self.node >= GATEWAY_ID:
            return "Kill the active gateway? No order is sent, not even for a stop, until a gateway is back."
        effect = dict((FAULTS | LIVE_FAULTS).values())[self.fault]
        return f"Do this to node {self.node}? {effect[0].upper()}{effect[1:]}."


def _fate_of_invented_trade(checks: OrderChecks) -> str:
    if checks.checked is Checked.UNKNOWN:
        return "it may be sent: too few nodes report what they check"
    if checks.cause is Verification.BUILT_IN:
        return "it is sent: the built-in agents' orders are not verified"
    if checks.checked is Checked.LIMITS:
        return "it is sent: the nodes check only its limits"
    if checks.trusts_leader:
        return "the others refuse it, and the leader resigns"
    return "the others refuse it, and replace the leader"


class FaultDialog(ModalScreen[Ordered | None]):
    """Chooses a node and a fault. Dismissed with the choice, or None if cancelled."""

    BINDINGS: ClassVar[list[BindingType]] = [
        *(Binding(str(node), f"node({node})", f"node {node}") for node in range(10)),
        *(Binding(key, f"fault('{key}')", words) for key, (_, words) in (FAULTS | LIVE_FAULTS).items()),
        Binding("g", "kill_gateway", "kill the active gateway"),
        Binding("escape,q", "dismiss", "cancel"),
    ]

    def __init__(
        self,
        nodes: Sequence[int],
        leader: int | None,
        faults: Sequence[str],
        live: bool = False,
        gateway: GatewayRow | None = None,
        *,
        checks: OrderChecks = UNKNOWN_CHECKS,
    ) -> None:
        """`faults` are the active faults' captions, `live` means a live market, and `gateway` is the active gateway."""
        super().__init__()
        self._gateway = gateway
        self._checks = checks
        self._choices = LIVE_FAULTS | FAULTS if live else FAULTS
        self._members = tuple(nodes)
        self._leader = leader
        self._faults = tuple(faults)
        self._node: int | None = None

    def compose(self) -> ComposeResult:
        with titled_box("Inject a fault", "digit: node · letter: fault · escape closes"):
            yield Static(self._page())

    def _page(self) -> Text:
        page = Text()
        for node in self._members:
            chosen = node == self._node
            page.append(f" {'●' if chosen else '○'} ", "bold" if chosen else "")
            page.append(f" {node} ", "reverse")
            page.append(" leads   " if node == self._leader else "   ", "bold" if chosen else "")
        page.append("\n\n")
        for key, (fault, words) in self._choices.items():
            page.append(f" {key} ", "reverse" if self._node is not None else "dim")
            page.append(f"  {words}\n", "" if self._node is not None else "dim")
            if fault is Fault.INVENTING:
                page.append(f"     ({_fate_of_invented_trade(self._checks)})\n", "dim")
        if self._gateway is not None:
            page.append(" g ", "reverse")
            page.append(f"  kill the active gateway ({self._gateway.name})\n")
        page.append("\n")
        page.append("\n".join(self._faults) or "no active faults")
        return page

    def action_node(self, node: int) -> None:
        if node in self._members:
            self._node = node
            self.query_one(Static).update(self._page())

    def action_fault(self, key: str) -> None:
        if self._node is not None and key in self._choices:
            self.dismiss(Ordered(self._node, str(self._choices[key][0])))

    def action_kill_gateway(self) -> None:
        if self._gateway is not None:
            self.dismiss(Ordered(self._gateway.id, KILL))
