"""The settings screen (`S`): edits the configuration file, and writes it only if every value is valid."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import ClassVar

from rich.text import Text
from textual import on
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.content import Content
from textual.screen import ModalScreen
from textual.widgets import Input, OptionList, Static
from textual.widgets.option_list import Option

from core.commands.launch.required import REQUIRED_SETTINGS
from core.commands.usage.setting_groups import grouped_settings
from core.session.settings import RETIRED_SETTINGS, ConfigError, Settings, shown_value
from core.session.settings.editing import overridden, settings_of, with_text, write_changes
from core.session.settings.live_defaults import live_defaults
from tui.keys import parse_keys
from tui.web.privacy import PAGE_SETTINGS
from tui.widgets.panel import titled_box

NAME_CELLS = 30
ALERTS = ("on_alert", "alert_rate_max_minute", "alert_format", "alert_trades", "heartbeat_url")
"""Settings that a running swarm applies without a restart."""


class _SettingsList(OptionList):
    def validate_highlighted(self, highlighted: int | None) -> int | None:
        """Keep the cursor on the first setting when a page up ends on the heading above it."""
        return super().validate_highlighted(highlighted or 1)


class SettingsScreen(ModalScreen[str]):
    """Edits the configuration file. Dismissed with a summary of what was written, or an empty string."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("ctrl+s", "write", "write"),  # no priority: it would overtake keys typed before it
        Binding("escape", "back", "back", priority=True),
        # Priority binding, so that keys typed immediately after `/` go to the search box.
        Binding("slash", "search", "search", priority=True),
    ]

    def __init__(
        self,
        path: Path,
        running: Mapping[str, object],
        first: str = "",
        keys: str = "",
        bind: Callable[[str], None] = lambda keys: None,
        session_file: Path | None = None,
        on_page: bool = False,
    ) -> None:
        """Create an editor for the configuration file `path`.

        - `running`: the settings of the running swarm; empty if unknown.
        - `first`: the setting that is selected initially.
        - `keys`: the key overrides to show if the file has none. `bind` is called with changed overrides.
        - `session_file`: the running swarm's settings file, if this monitor may change its alert settings.
        - `on_page`: the monitor runs in a browser, so only `PAGE_SETTINGS` are shown and edited.
        """
        super().__init__()
        self._path = path
        self._runs_with = running
        self._first = first
        self._bind = bind
        self._session_file = session_file
        self._withheld = Settings.model_fields.keys() - PAGE_SETTINGS if on_page else set()
        self._warned_of: dict[str, object] = {}
        self._entered: set[str] = set()
        """The settings for which the user has entered a value, even if it is the one that they had."""
        self._problem = ""
        self._searching = False
        """True while the input box holds a search for a setting's name, not a value."""
        try:
            self._before = settings_of(path)
        except ConfigError as error:
            self._before = Settings.model_construct()
            self._problem = f"the file is not valid, defaults are shown: {self._explain(error)}"
        # Withheld values are dropped here, so that no line or validation error can quote them.
        defaults = {name: Settings.model_fields[name].default for name in self._withheld}
        self._settings = self._before = self._before.model_copy(update=defaults | {"keys": self._before.keys or keys})

    def _explain(self, error: ConfigError | OSError) -> str:
        """Return the error's text. In a browser, hide a ConfigError, which could quote a withheld value."""
        if self._withheld and isinstance(error, ConfigError):
            return "press S in a terminal on the server to see the cause"
        return str(error)

    def compose(self) -> ComposeResult:
        keys = "/ search · enter edits · ^s writes the file · escape closes"
        with titled_box(Content(f"Settings in {self._path}"), keys):
            yield _SettingsList(*self._options())
            yield Static(id="meaning")
            yield Input(id="value", placeholder="enter on a setting edits it")
            yield Static(self._problem, id="problem", markup=False)

    def _options(self) -> Iterator[Option]:
        for number, (heading, names) in enumerate(grouped_settings().items()):
            yield Option(Text("\n" * bool(number) + heading), disabled=True)  # the cursor skips it
            yield from (Option(self._line(name), id=name) for name in names)

    def on_mount(self) -> None:
        self.query_one(Input).disabled = True
        listed = self.query_one(OptionList)
        listed.focus()
        listed.highlighted = listed.get_option_index(self._first) if self._first else 1

    def _line(self, name: str) -> Text:
        value = getattr(self._settings, name)
        line = Text("● " if self._is_changed(name) else "  ")
        line.append(f"{name:<{NAME_CELLS}} ")
        if name in self._withheld:
            return line.append("not available in a browser", "dim")
        line.append(_shown(value), "bold" if self._is_changed(name) else "")
        running = self._runs_with.get(name, value)
        if name != "keys" and _shown(running) not in (_shown(value), _shown(shown_value(name, value))):
            line.append(f"   runs with {_shown(running)}", "dim")
        return line

    @property
    def _changes(self) -> dict[str, object]:
        return {name: getattr(self._settings, name) for name in Settings.model_fields if self._is_changed(name)}

    def _is_changed(self, name: str) -> bool:
        if name not in self._entered:  # A default that follows from another setting is only shown.
            return False
        # The file needs these settings even if they look unchanged: a start requires them, or their default varies.
        must_be_stated = name in REQUIRED_SETTINGS or name in live_defaults(self._settings.step)
        if must_be_stated and name not in self._before.model_fields_set:
            return True
        return bool(getattr(self._settings, name) != getattr(self._before, name))

    def _chosen(self) -> str:
        listed = self.query_one(OptionList)
        return listed.get_option_at_index(listed.highlighted or 0).id or ""

    @on(OptionList.OptionHighlighted)
    def _describe(self, event: OptionList.OptionHighlighted) -> None:
        field = Settings.model_fields[event.option.id or ""]
        meaning, default = " ".join((field.description or "").split()), _shown(field.default)
        self.query_one("#meaning", Static).update(Text(f"{meaning} Default: {default or 'empty'}."))

    @on(OptionList.OptionSelected)
    def _edit(self) -> None:
        name = self._chosen()
        if name in self._withheld:
            self._say(f"{name} cannot be viewed or changed in a browser; use a terminal on the server")
        else:
            self._type(_shown(getattr(self._settings, name)))

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable the search key while the user is typing, so that `/` is an ordinary character."""
        return action != "search" or not isinstance(self.focused, Input)

    def action_search(self) -> None:
        self._searching = True
        self._type("")

    def _type(self, text: str) -> None:
        typed = self.query_one(Input)
        typed.disabled = False
        typed.value = text
        self.set_focus(typed)  # takes effect immediately, unlike `focus`

    @on(Input.Changed)
    def _find(self, event: Input.Changed) -> None:
        """Go to the first setting whose name begins with the text, or else contains it."""
        offered = [name for name in Settings.model_fields if name not in RETIRED_SETTINGS]
        found = [name for name in offered if event.value.strip() in name]
        if self._searching and event.value and found:
            best = min(found, key=lambda name: not name.startswith(event.value.strip()))
            listed = self.query_one(OptionList)
            listed.highlighted = listed.get_option_index(best)

    @on(Input.Submitted)
    def _submitted(self) -> None:
        if self._searching:
            self._leave_the_value()
        elif self._take():
            self._say(f"{len(self._changes)} changed, not written yet" if self._changes else "")

    def _take(self) -> bool:
        """Accept the value being typed. If it is invalid, show the reason and return False."""
        name = self._chosen()
        if name in self._withheld:  # the cursor can move while a value is being typed
            self._leave_the_value()
            self._edit()
            return False
        try:
            settings = with_text(self._settings, name, self.query_one(Input).value)
            if name == "keys":
                parse_keys(settings.keys)
        except ConfigError as error:
            self._say(str(error))
            return False
        self._settings = settings
        self._entered.add(name)
        for each in (name, *live_defaults(settings.step)):
            self.query_one(OptionList).replace_option_prompt(each, self._line(each))
        self._leave_the_value()
        return True

    def _leave_the_value(self) -> None:
        self._searching = False
        typed = self.query_one(Input)
        typed.value, typed.disabled = "", True
        self.query_one(OptionList).focus()

    def _say(self, text: str) -> None:
        self.query_one("#problem", Static).update(Text(text))

    def action_back(self) -> None:
        if self.query_one(Input).has_focus:
            self._leave_the_value()
        elif self._changes and self._changes != self._warned_of:
            self._warned_of = self._changes
            self._say("not written yet: ^s writes the changes, escape again discards them")
        else:
            self.dismiss("")

    def action_write(self) -> None:
        if self.query_one(Input).has_focus and not self._searching and not self._take():
            return
        changes = self._changes
        if not changes:
            self._say("nothing has changed")
            return
        try:
            write_changes(self._path, changes)
            variables = overridden(self._path, changes)
        except (ConfigError, OSError) as error:
            self._say(f"not written: {self._explain(error)}" if self._withheld else str(error))
            return
        but = f", except where the environment overrides it: {', '.join(variables)}" if variables else ""
        said = f"{', '.join(changes)} written; a swarm started with --config {self._path} uses it{but}"
        if "keys" in changes:
            self._bind(self._settings.keys)
            bound = "your keys apply now and in monitors that you open later"
            said = f"{said}; {bound}" if len(changes) > 1 else f"{bound}{but}"
        self.dismiss(said + self._alert_from_now_on(changes))

    def _alert_from_now_on(self, changes: Mapping[str, object]) -> str:
        """Apply changed alert settings to the running swarm, and return the text to append to the confirmation."""
        alerts = {name: changes[name] for name in ALERTS if name in changes}
        if not alerts or self._session_file is None:
            return ""
        try:
            write_changes(self._session_file, alerts)
        except (ConfigError, OSError) as error:
            return f"; this swarm keeps its previous alert settings: {error}"
        return "; this swarm now uses the new alert settings"


def _shown(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return f"{value:.12g}" if isinstance(value, float) else str(value)
