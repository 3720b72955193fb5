"""The swarm client interface that the monitor uses. It is injected, so tests can drive the screens with a fake."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Protocol, runtime_checkable

from core.client.client import TradingAnswer
from core.client.profile_snapshot import PairDiff
from core.client.source import CycleSource
from core.model.book_ladder import BookLadder
from core.model.order_history import DeniedDecision, OrderHistory
from core.model.price_chart import PriceChart
from core.model.records import Fault, ProcessUse
from core.model.toggles import Toggles
from core.state.signed_changes import TradingState


class SwarmClient(CycleSource, Protocol):
    """A source of cycles that is a swarm: it also has nodes, orders, faults and operators."""

    @property
    def operator(self) -> int | None:
        """This monitor's id in the roster; compare with `SwarmSnapshot.in_control`. None for a recording."""

    async def take_control(self) -> str:
        """Be the one who may change the swarm; answers what happened. Raises where it is refused."""

    async def give_up_control(self) -> str:
        """Leave control to whoever acts next; answers what happened."""

    async def ladder(self, instrument: str, levels: int) -> BookLadder:
        """The venue's book of `instrument`; raises where it cannot be had."""

    async def chart(self, instrument: str, steps: int) -> PriceChart:
        """The last prices of `instrument` with equity and our fills; raises where they cannot be had."""

    async def order_history(self, order: str) -> OrderHistory:
        """What became of an order, by its client order id; raises where it cannot be had."""

    async def denied_decisions(self) -> list[DeniedDecision]:
        """The latest, the newest first; raises where they cannot be had."""

    async def process_use(self, node: int) -> ProcessUse:
        """Memory and processor time of a node's process; raises where they cannot be had."""

    async def kill_node(self, node: int) -> str:
        """Kill a node's process on purpose; answers what happens. Raises where it cannot."""

    async def set_fault(self, node: int, fault: Fault) -> str:
        """Have a node do wrong on purpose, or right again; answers what happens. Raises where it cannot."""

    async def change_trading(
        self, state: TradingState, reason: str, on_gateway: Callable[[str], None] | None = None
    ) -> TradingAnswer:
        """Halt, reduce or resume trading; at the gateway at once, in the log as soon as it is committed."""

    async def export_pair(
        self,
        directory: Path,
        svg: str,
        seconds: float,
        first: Toggles,
        second: Toggles,
        tell: Callable[[str], None],
    ) -> tuple[Path, PairDiff]:
        """Profile the leader under both settings, into folders `a` and `b`, and restore the toggles.

        `tell` gets a sentence where the swarm does not go back to them.
        """


@runtime_checkable
class Seekable(Protocol):
    """A recording: its present can be moved."""

    last_ns: int

    @property
    def now_ns(self) -> int:
        """The moment that is shown, Unix time."""

    def seek(self, at_ns: int) -> None:
        """Go on from `at_ns`, kept within the recording."""


@runtime_checkable
class Playback(Seekable, Protocol):
    """A recording with what its seek bar shows (`core.client.replay.Replay`)."""

    first_ns: int
    speed: float

    def toggle_marks(self) -> list[tuple[int, str]]: ...

    def fault_marks(self) -> list[int]: ...
