"""The swarm client interface that the monitor uses. It is injected, so tests can drive the screens with a fake."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Protocol, runtime_checkable

from core.model.book_ladder import BookLadder
from core.model.conditions import Condition
from core.model.orders.history import DeniedDecision, OrderHistory
from core.model.price_chart import PriceChart
from core.model.records import Fault, ProcessUse
from core.model.resolution import OrderInDoubt
from core.model.signals import SignalSource
from core.model.state.signed_changes import TradingState
from core.model.toggles import Toggles
from core.observe.client.client import TradingAnswer
from core.observe.client.profile_snapshot import PairDiff
from core.observe.client.source import CycleSource
from core.timing.rounds.model import MeasuredRounds


class SwarmClient(CycleSource, Protocol):
    """A source of cycles that is a swarm: it also has nodes, orders, faults and operators."""

    signals: SignalSource

    @property
    def operator(self) -> int | None:
        """This monitor's id in the roster; compare with `SwarmSnapshot.in_control`. None for a recording."""

    async def take_control(self) -> str:
        """Take control of the swarm, and return the outcome as text. Raises an error if refused."""

    async def give_up_control(self) -> str:
        """Give up control to the next operator who acts, and return the outcome as text."""

    async def rounds(self) -> MeasuredRounds:
        """Return the latest measured rounds of voting."""

    async def ladder(self, instrument: str, levels: int) -> BookLadder:
        """Return the venue's order book for `instrument`. Raises an error if it is unavailable."""

    async def chart(self, instrument: str, steps: int) -> PriceChart:
        """Return the latest prices of `instrument`, with equity and our fills. Raises an error if unavailable."""

    async def order_history(self, order: str) -> OrderHistory:
        """Return the history of the order with client order id `order`. Raises an error if it is unavailable."""

    async def denied_decisions(self) -> list[DeniedDecision]:
        """Return the latest denied decisions, newest first. Raises an error if they are unavailable."""

    async def process_use(self, node: int) -> ProcessUse:
        """Return the memory and processor time of a node's process. Raises an error if they are unavailable."""

    async def kill_node(self, node: int) -> str:
        """Kill a node's process as an injected fault, and return the outcome as text. Raises an error on failure."""

    async def set_fault(self, node: int, fault: Fault) -> str:
        """Inject a fault into a node, or end one, and return the outcome as text. Raises an error on failure."""

    async def set_condition(self, condition: Condition) -> str:
        """Inject a condition into the whole swarm, and return the outcome as text. Raises an error on failure."""

    async def change_trading(
        self, state: TradingState, reason: str, on_gateway: Callable[[str], None] | None = None
    ) -> TradingAnswer:
        """Halt, reduce or resume trading. The gateway is informed immediately, and the swarm through its log."""

    async def close_positions(self, instruments: tuple[int, ...], reason: str) -> str:
        """Have the swarm close positions and then only reduce, and return its response. Raises an error on failure."""

    async def orders_in_doubt(self) -> list[OrderInDoubt]:
        """Return the orders that the venue may or may not have received."""

    async def export_pair(
        self,
        directory: Path,
        seconds: float,
        first: Toggles,
        second: Toggles,
        tell: Callable[[str], None],
    ) -> tuple[Path, PairDiff]:
        """Profile the cycle under both settings, into folders `a` and `b`, and restore the toggles.

        `tell` is called with an error message if the toggles cannot be restored.
        """


@runtime_checkable
class Seekable(Protocol):
    """A recording whose playback position can be changed."""

    last_ns: int

    @property
    def now_ns(self) -> int:
        """The playback position, as a Unix timestamp."""

    def seek(self, at_ns: int) -> None:
        """Continue playback from `at_ns`, clamped to the recording."""


@runtime_checkable
class Playback(Seekable, Protocol):
    """A recording that also provides the data for a seek bar (`core.observe.recorder.replay.Replay`)."""

    first_ns: int
    speed: float

    def toggle_marks(self) -> list[tuple[int, str]]: ...

    def fault_marks(self) -> list[int]: ...
