"""Counts how long a leader leaves a market step undecided, and says how long an honest one may need. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from core.market.pace import seconds_per_step
from core.model.state.machine import SwarmState
from core.model.toggles import DtwKernel
from core.node.watch.debts import Account
from core.session.settings import Settings
from core.strategy.guarded import START_MAX_S
from core.strategy.plan.missed_bars import FETCH_TIMEOUT_S, RECENT_STEPS
from core.strategy.trader import Trader
from core.timing.hangs.leader import WARM_UP_S

STRATEGY_S: Final = 1.0
"""The time per step of a user's strategy that the normal grace covers."""
CALLS_IN_TURN: Final = 3
"""A leader calls the strategy again after an exit, and the peers may repeat that call only after the leader has."""
PYTHON_CELL_S: Final = 1e-6
"""The time allowed for one cell of a DTW matrix in plain Python."""
KERNEL_CELL_S: Final = 2e-8
"""The time allowed for one cell with any other kernel."""
RECORDING_S: Final = 30.0
"""Recorded prices do not age, so every step is allowed an unattended demonstration's pause and the end of a lap."""
OVERLOAD_FACTOR: Final = 10
"""On an overloaded machine, only one in this many checks counts."""


@dataclass(frozen=True, slots=True)
class Workload:
    """The work of a cycle that takes longer than the normal grace assumes."""

    settings: Settings
    trader: Trader

    @property
    def slow_strategies_s(self) -> float:
        """The time for which slow strategies may keep an honest leader from all of its other work."""
        usual_s = len(self.trader.strategies) * STRATEGY_S
        return CALLS_IN_TURN * max(0.0, self.trader.leader_strategy_s - usual_s)

    def allowance_s(self, state: SwarmState, step: int, *, is_first: bool) -> float:
        """Return the further time for `step`. `is_first` means that no step was decided since this node started."""
        settings = self.settings
        strategies = len(self.trader.strategies)
        seconds = seconds_per_step(settings.pace) + self._matching_s(state)
        # The normal grace covers one strategy. The peers may run each of them only after the leader has.
        seconds += 2 * max(0, strategies - 1) * STRATEGY_S
        if is_first:
            seconds += START_MAX_S if strategies else WARM_UP_S
        if state.live_bars is None:
            seconds += RECORDING_S + settings.gateway_drain_s
        elif strategies and step - int(state.decided_step.min()) > RECENT_STEPS:
            seconds += FETCH_TIMEOUT_S
        return seconds

    def _matching_s(self, state: SwarmState) -> float:
        length = self.settings.window_steps
        cells = length * min(length, 2 * self.settings.band_steps + 1)
        cell_s = PYTHON_CELL_S if state.toggles.dtw_kernel is DtwKernel.PYTHON else KERNEL_CELL_S
        return len(state.spec.instruments) * self.trader.matched_patterns * cells * cell_s


class StepDebt:
    """The debt of a due step. If the leader skips that step, the next one inherits the debt's age."""

    def __init__(self) -> None:
        self._account = Account()
        self._owed: int | None = None
        """The oldest step that a check has found due, and that the log has not reached."""
        self._may_skip = False
        """Whether an honest leader might have to skip `_owed`."""
        self._overloaded_checks = 0

    def replaced(self, leader: int, faults: int) -> None:
        self._account.close(leader, faults)
        self.cancel()

    def cancel(self) -> None:
        """Forget the debt, because it is paid or no leader could trade."""
        self._account.clear()
        self._owed = None
        self._may_skip = False

    def allow_skipping(self) -> None:
        """Let any later step pay the current debt."""
        self._may_skip = True

    def decided(self, step: int) -> None:
        """Record that the log has just decided the last instrument of `step`."""
        if self._owed is not None and step < self._owed:
            return
        if self._owed in (None, step) or self._may_skip:
            self.cancel()
        self._owed = None

    def check(self, due: int | None, grace: int, *, is_overloaded: bool = False) -> bool:
        """Count a check at which the step `due`, if any, is undecided. Return whether the leader must be replaced."""
        self._account.tick(has_traded=False)
        if is_overloaded:
            self.allow_skipping()
            self._overloaded_checks += 1
            if self._overloaded_checks % OVERLOAD_FACTOR:
                return False
        if due is None:
            return False
        if self._owed is None or due < self._owed:  # The clock may have been corrected.
            self._owed = due
        return self._account.check(["step"], grace)
