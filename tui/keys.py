"""The monitor's global key bindings, the user's overrides, and hints for keys that do nothing on a screen.

Overrides use the format of the setting `keys`: `inject_fault=F, next_row=down n`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path
from typing import Final

from textual import events
from textual.binding import Binding
from textual.keys import Keys, format_key, key_to_character

from core.model.toggles import ANY_FIELD_OF_KEY, TOGGLE_KEYS
from core.session.settings import ENVIRONMENT_PREFIX, ConfigError, as_text, read_toml
from core.session.store import sessions_root
from net.bounded import KIB, LimitError, read_text, shorten
from tui.help_texts import Key
from tui.key_reports import unbound_note
from tui.monitor_base import MonitorBase
from tui.panel_screen import PanelScreen
from tui.screens import KEY_OF_SCREEN, modes_of
from tui.widgets.panel import NO_KEY
from tui.widgets.table_panel import TablePanel

UNDO: Final = "undo"
"""Stands for the undo key among the toggle keys, whose queue and restrictions it shares."""
BINDINGS: Final = (
    *(
        Binding(key, f"press('{key}')", f"toggle {key}", show=False, id=ANY_FIELD_OF_KEY.get(key, f"preset_{key}"))
        for key in TOGGLE_KEYS
    ),
    Binding("backspace", f"press('{UNDO}')", "undo the last toggle", show=False, id="undo"),
    Binding("K", "twice('halted')", "kill switch", show=False, priority=True, id="halt"),
    Binding("R", "twice('active')", "resume trading", show=False, priority=True, id="resume"),
    Binding("F", "twice('flatten')", "close all positions", show=False, id="flatten"),
    *(
        Binding(key, f"show('{mode}')", f"screen {mode}", show=False, id=f"screen_{mode}")
        for mode, key in KEY_OF_SCREEN.items()
    ),
    Binding("a", "experiment", "interleaved experiment", show=False, id="experiment"),
    Binding("A", "settle", "settle the last key", show=False, id="settle"),
    Binding("T", "tune", "find the best setting", show=False, id="tour"),
    Binding("U", "unfold", "unfold the stages", show=False, id="unfold"),
    Binding("C", "control", "take or release control", show=False, id="control"),
    Binding("D", "denied", "orders not sent", show=False, id="denied"),
    Binding("S", "settings", "settings", show=False, id="settings"),
    Binding("f", "fault", "inject a fault", show=False, id="inject_fault"),
    Binding("i", "condition", "inject a condition", show=False, id="inject_condition"),
    Binding("space", "freeze", "freeze or continue", show=False, id="freeze"),
    Binding("left", "scrub(-1)", "earlier", show=False, id="earlier"),
    Binding("right", "scrub(1)", "later", show=False, id="later"),
    Binding("shift+left", "scrub(-10)", "much earlier", show=False, id="much_earlier"),
    Binding("shift+right", "scrub(10)", "much later", show=False, id="much_later"),
    Binding("home,ctrl+home", "scrub_to_start", "start of the history", show=False, id="start"),
    Binding("end,ctrl+end", "live", "the present", show=False, id="present"),
    Binding("left_square_bracket", "choose(-1)", "previous", show=False, id="one_before"),
    Binding("right_square_bracket", "choose(1)", "next", show=False, id="next_one"),
    Binding("minus", "zoom_chart(1)", "more steps on the chart", show=False, id="more_steps"),
    Binding("plus,equals_sign", "zoom_chart(-1)", "fewer steps on the chart", show=False, id="fewer_steps"),
    Binding("right_curly_bracket", "slow_cycle(1)", "next slow cycle", show=False, id="next_slow_cycle"),
    Binding("left_curly_bracket", "slow_cycle(-1)", "previous slow cycle", show=False, id="previous_slow_cycle"),
    Binding("L", "choose_cycle", "choose the cycle", show=False, id="choose_cycle"),
    Binding("W", "slowest", "slowest cycle", show=False, id="slowest_cycle"),
    Binding("question_mark", "help", "help", show=False, id="help"),
    Binding("e", "export", "profile snapshot", show=False, id="profile"),
    Binding("q", "leave", "quit", show=False, id="leave"),
    Binding("ctrl+z", "suspend_process", "suspend", show=False, priority=True, id="suspend"),
    Binding("ctrl+q,ctrl+c", "leave", "quit", show=False, priority=True),
    Binding("escape", "close_messages", "close messages", show=False, priority=True),
)
"""Bindings active on every screen. Each `id` is the action's name in the setting `keys`."""
NEVER_SWALLOWED: Final = ("twice('halted')", "leave")
"""The actions that a key still has when it ends a tuning."""

_FIRST_ACTIONS: Final = (  # noqa: SIM905
    "control copy_row details earlier experiment fewer_steps filter first_row freeze halt help hide_small "
    "inject_fault last_row later leave more_steps much_earlier much_later next_one next_pane next_panel next_row "
    "one_before page_down page_up panel_before present profile resume row_before save_table settings sort_before "
    "sort_next start turn_order zoom preset_0 preset_9 screen_monitor screen_compare screen_swarm screen_orders "
    "screen_profile screen_cycle batching serialization consensus optimistic_execution stream_multiplexing zero_rtt "
    "parallel_orders async_confirmation dtw_kernel switch_t switch_u switch_v switch_w "
).split()
"""Actions that existed when the setting `keys` was introduced. Binding their default key to another action is an error.

Never add to this list: a newer action must give up its default key instead, so that stored settings stay valid.
"""
_SPARE_KEYS: Final = {"denied": "ctrl+d"}
UNBOUND: Final = "unbound"
"""Key map value for an action without a key. Textual would ignore an empty string."""

_KNOWN: Final = {key.value for key in Keys} | {f"f{number}" for number in range(1, 25)}
_WITH: Final = re.compile(r"(ctrl\+|alt\+|shift\+)+")


def bindings() -> list[Binding]:
    """Return all bindings of the monitor's screens, including those without an `id`."""
    places = (BINDINGS, PanelScreen.BINDINGS, TablePanel.BINDINGS)
    return [each for place in places for each in Binding.make_bindings(place)]


def parse_keys(text: str) -> dict[str, str]:
    """Parse the setting `keys` (`ACTION=KEY,...`) into a Textual keymap.

    If the user takes the default key of an action that a later release added (one not in `_FIRST_ACTIONS`), that action
    loses the key. Raises ConfigError for an unknown action, an unknown key, or any other key that is bound twice.
    """
    if not text.strip():
        return {}
    found: dict[str, str] = {}
    known = bindings()
    names = sorted({each.id for each in known if each.id})
    for part in filter(None, map(str.strip, text.split(","))):
        name, _, keys = (each.strip() for each in part.partition("="))
        if name not in names:
            nearest = get_close_matches(name, names, 3, 0.5)
            hint = f"did you mean {' or '.join(nearest)}?" if nearest else f"valid actions: {', '.join(names)}"
            raise ConfigError(f"keys = {text!r}: unknown action {name!r}; {hint}")
        if not keys:
            raise ConfigError(
                f"keys = {text!r}: the action {name} has no key; expected ACTION=KEY, or several keys separated by "
                "spaces"
            )
        found[name] = ",".join(_key(key, text) for key in keys.split())
    taken = {key: name for name, keys in found.items() for key in keys.split(",")}
    for each in known:
        if each.key in taken and each.id and each.id not in found and each.id not in _FIRST_ACTIONS:
            spare = _SPARE_KEYS.get(each.id)
            kept = [other.key for other in known if other.id == each.id] + [spare]
            found[each.id] = ",".join(key for key in kept if key and key not in taken) or UNBOUND
    for name, keys in found.items():
        for key in taken.keys() & keys.split(","):
            other = next((each for each in known if each.key == key and each.id not in found), None)
            rival = taken[key] if taken[key] != name else other and (other.id or other.description)
            if rival:
                raise ConfigError(
                    f"keys = {text!r}: {shown(key)} is bound to both {name} and {rival}; rebind one of them"
                )
    return found


FILE_BYTES_MAX: Final = 16 * KIB


def keys_file() -> Path:
    """Return the file that stores the user's last key overrides. Like the theme, they are per user, not per swarm."""
    return sessions_root().parent / "keys.txt"


def remembered_keys(file: Path | None) -> str:
    """Return the saved value of the setting `keys`, or "". An oversized file is ignored here; `own_keys` reports it."""
    try:
        return _read_keys(file)
    except ConfigError:
        return ""


def _read_keys(file: Path | None) -> str:
    try:
        return read_text(file, FILE_BYTES_MAX, "a key map").strip() if file else ""
    except LimitError as error:
        raise ConfigError(f"{error}; remove it") from None
    except (OSError, UnicodeDecodeError):
        return ""


def own_keys(config: Path | None = None, otherwise: str = "") -> dict[str, str]:
    """Return the current user's custom key bindings. Raises ConfigError if they are invalid.

    The sources, in order of priority: the environment, the file `config`, `keys_file()`, and the text `otherwise`.
    """
    text = os.environ.get(f"{ENVIRONMENT_PREFIX}KEYS")
    if text is None and config is not None:
        text = read_toml(config).get("keys")
        try:
            text = as_text("keys", text)
        except ValueError as error:
            raise ConfigError(f"{config}: keys: {error}") from None
    if not text and (kept := _read_keys(keys_file())):
        try:
            return parse_keys(kept)
        except ConfigError as error:
            raise ConfigError(f"{keys_file()}: {shorten(error, 600)}") from None
    return parse_keys(otherwise if text is None else str(text))


def _key(key: str, text: str) -> str:
    """Return Textual's name for a key: `question_mark` for `?`, `f9` for `F9`."""
    if len(_WITH.sub("", key)) > 1:
        key = key.lower()
    (binding,) = Binding.make_bindings([Binding(key, "")])
    plain = _WITH.sub("", key)
    if len(plain) > 1 and plain not in _KNOWN and key_to_character(plain) is None:
        raise ConfigError(f"keys = {text!r}: unknown key {key!r}; expected a character or a name like f5 or ctrl+k")
    return binding.key


def shown(key: str) -> str:
    return NO_KEY if key == UNBOUND else format_key(key).replace("ctrl+", "^")


def shown_keys(keymap: Mapping[str, str]) -> dict[str, str]:
    """Return the display text of each rebound key, keyed by the action as panels name it, such as `app.fault`."""
    changed = {
        f"app.{each.action.removeprefix('app.')}": keymap[each.id]
        for each in bindings()
        if each.id and each.id in keymap
    }
    return {action: " ".join(map(shown, keys.split(","))) for action, keys in changed.items()}


def explained(groups: Mapping[str, Sequence[Key]], keymap: Mapping[str, str]) -> dict[str, tuple[Key, ...]]:
    """Return the help's key descriptions, with the user's bindings in place of the defaults."""
    usual: dict[str, str] = {}
    for each in bindings() if keymap else ():
        usual.setdefault(each.id or "", each.key)

    def own(key: Key) -> Key:
        names = key.names.split()
        if not any(name in keymap for name in names):
            return key
        return key._replace(
            key=" ".join(shown(each) for name in names for each in keymap.get(name, usual[name]).split(","))
        )

    return {title: tuple(map(own, keys)) for title, keys in groups.items()}


SWARM_ACTIONS: Final = frozenset(("tune", "twice", "trading", "control", "denied", "settings", "fault", "condition"))
"""The actions that need nodes, orders or a swarm's settings."""
_FOLDING_SCREENS: Final = ("compare", "profile", "cycle")
"""The screens that U unfolds, besides a swarm's first screen."""


class KeyHints:
    """Shows hints for keys that do nothing on the current screen. Sees every key that no widget has handled."""

    def __init__(self, app: MonitorBase) -> None:
        self._app = app

    def is_enabled(self, action: str, parameters: tuple[object, ...]) -> bool:
        """Disable swarm-only actions while monitoring a profiled program. Also disable the action that closes
        notifications while none is shown, so that its key, escape, reaches other bindings."""
        if action == "choose_cycle":
            return not self._app.is_swarm
        if action == "unfold":
            return (
                self._app.is_swarm
                if self._app.current_mode == "monitor"
                else self._app.current_mode in _FOLDING_SCREENS
            )
        if not self._app.is_swarm:
            if action == "press":
                keys = self._app.source.snapshot().loop.keys
                return bool(keys) and parameters[0] in (*keys, UNDO)
            if action in SWARM_ACTIONS or (action == "show" and parameters[0] not in modes_of(is_swarm=False)):
                return False
        return action != "close_messages" or (
            isinstance(self._app.screen, PanelScreen) and bool(self._app.screen.query("Toast"))
        )

    def _is_for_rows(self, key: str, keymap: Mapping[str, str]) -> bool:
        """Return whether `key` is a table key. Such keys are inactive while no row is selected."""
        usual = Binding.make_bindings(TablePanel.BINDINGS)
        return any(key in keymap.get(each.id or "", each.key).split(",") for each in usual)

    def explain(self, event: events.Key, keymap: Mapping[str, str]) -> None:
        if not isinstance(self._app.screen, PanelScreen):
            return
        bound = self._app.screen.active_bindings.get(event.key)
        if bound is None and event.key == "escape":
            if self._app.frozen is not None:
                self._app.frozen = None
                self._app.redraw()
            return
        if bound is None and self._is_for_rows(event.key, keymap):
            event.prevent_default()  # else the key would act on the row at once
            self._app.say(self._app.screen.lead_to_rows())
        elif bound is None:
            self._app.say(unbound_note(event))
