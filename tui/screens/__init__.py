"""The screens of the keys `1` to `7`. Each has a module with its panels and a stylesheet with their layout."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from textual.screen import Screen

from tui.screens.compare import CompareScreen as CompareScreen
from tui.screens.cycle import CycleScreen as CycleScreen
from tui.screens.monitor import MonitorScreen as MonitorScreen
from tui.screens.orders import OrdersScreen as OrdersScreen
from tui.screens.profile import ProfileScreen as ProfileScreen
from tui.screens.signals import SignalsScreen as SignalsScreen
from tui.screens.swarm import SwarmScreen as SwarmScreen

STYLESHEETS = [
    *(
        Path(__file__).with_name(f"{name}.tcss")
        for name in ("common", "monitor", "compare", "swarm", "orders", "profile", "cycle", "signals")
    ),
    Path(__file__).parents[1] / "dialogs" / "dialogs.tcss",
]

_SCREENS = (MonitorScreen, CompareScreen, SwarmScreen, OrdersScreen, ProfileScreen, CycleScreen, SignalsScreen)
SCREENS: dict[str, Callable[[], Screen[None]]] = {screen.MODE: screen for screen in _SCREENS}
"""The screen classes by mode, in the order of their keys `1`, `2`, ..."""
KEY_OF_SCREEN = {mode: str(number) for number, mode in enumerate(SCREENS, 1)}


def modes_of(is_swarm: bool) -> list[str]:
    """Return the names of the screens available for a swarm or, if `is_swarm` is False, for a profiled program."""
    return [screen.MODE for screen in _SCREENS if is_swarm or not screen.NEEDS_SWARM]


def first_mode(settings: Mapping[str, object]) -> str:
    """Return the screen on which the monitor opens: the positions, if a user's strategy trades at an exchange."""
    is_trading = settings.get("strategy") and settings.get("venue_address")
    return OrdersScreen.MODE if is_trading else MonitorScreen.MODE
