"""What a command and the child process of its trial send each other.

The request is on the child's command line. The child appends its whole report to an unnamed file at each change, so the
last line survives a crash. The inputs are the child's job (`core.strategy.child_process`).
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any

import msgspec

from core.market.events import MarketData
from core.market.live.history_need import HistoryNeed
from core.model.toggles import Toggles
from core.session.project.recorder import Usage
from core.strategy.fits.window import FitBars


class Stage(StrEnum):
    """What the child is doing, worded for messages."""

    IMPORT = "the import"
    LOADED = "the preparation"
    START = "start()"
    SIGNALS = "signals()"


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """What the child needs in order to load the strategies."""

    strategies: str
    parameters: str
    is_live: bool
    toggle_keys: str
    """The keys for which the strategies must declare switches."""
    records_files: bool
    search_path: list[str]
    import_max_s: float
    import_cpu_max_s: float
    copy_folder: str = ""
    """The trial's copy of the strategies, which the child removes when it exits; empty for a run in place."""


class Sample(msgspec.Struct, frozen=True, kw_only=True):
    """The bars on which one strategy is tried."""

    step: int
    row: int
    """The row at which `signals` is called."""
    fit: FitBars | None
    extras: dict[str, Any]
    """What the strategy lists in `needs`, as keyword arguments of `Market`."""


class Inputs(msgspec.Struct, frozen=True, kw_only=True):
    """What the child needs in order to call the strategies. Both runs of a trial get the same."""

    data: MarketData
    samples: dict[int, Sample]
    """Keyed by the strategy's index. A strategy whose fit has no bars is left out."""
    cash: float
    toggles: Toggles
    is_spot: bool
    is_account_chosen: bool
    signals_max_s: float


class Report(msgspec.Struct, kw_only=True):
    """The state of one run."""

    stage: Stage = Stage.IMPORT
    index: int = 0
    """The strategy that `stage` is about."""
    has_ended: bool = False
    needs: list[HistoryNeed] = []
    extras: list[tuple[str, ...]] = []
    """Each strategy's `Strategy.needs`."""
    remembered: dict[str, tuple[str, ...]] = {}
    """The names that each strategy declares with `remembered`, by its label."""
    mistake: str = ""
    """Why no session may run with these settings, not even to keep its stops."""
    refusals: list[str] = []
    """The failures of an import or a `start`. A node survives them, and still applies its stops."""
    warnings: list[str] = []
    tracebacks: list[str] = []
    results: dict[int, list[float]] = {}
    """The signals and sizes of each strategy that returned a valid result, by its index."""
    starts_s: dict[int, float] = {}
    """The duration of each `start`, without imports."""
    switch_keys: dict[int, list[str]] = {}
    usage: Usage | None = None
