"""Built-in and user-defined colour themes, and the saved choice of theme."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from textual.app import App
from textual.color import Color, ColorParseError
from textual.theme import BUILTIN_THEMES, Theme

from net.bounded import KIB, LimitError, parse_toml, read_text, shorten

CALM = Theme(
    name="tradetui",
    primary="#5b9bd5",
    secondary="#7f93a8",
    accent="#4fc3b0",
    success="#7bc47f",
    # A 16-colour terminal maps this shade to its yellow, and a duller one to grey or red.
    warning="#e6af50",
    error="#f07178",
    foreground="#d5dbe3",
    background="#0f1419",
    surface="#26303b",
    panel="#182029",
    boost="#1c2530",
    dark=True,
    variables={"border": "#3a4652", "footer-key-foreground": "#4fc3b0"},
)
LIGHT = Theme(
    name="tradetui-light",
    primary="#2b6cb0",
    secondary="#5c6f82",
    accent="#0b7566",
    success="#2c7a34",
    warning="#8f5b00",
    error="#b8262f",
    foreground="#1d2731",
    background="#fcfcfb",
    surface="#dde4ea",
    panel="#edf1f4",
    boost="#e6ebef",
    dark=False,
    variables={"border": "#b4c0cb", "footer-key-foreground": "#0b7566"},
)
SIXTEEN = Theme(
    name="tradetui-16",
    ansi=True,
    primary="ansi_blue",
    secondary="ansi_cyan",
    accent="ansi_cyan",
    success="ansi_green",
    warning="ansi_yellow",
    error="ansi_red",
    foreground="ansi_default",
    background="ansi_default",
    surface="ansi_default",
    panel="ansi_default",
    boost="ansi_default",
    variables=BUILTIN_THEMES["ansi-dark"].variables | {"border": "ansi_blue"},
)
"""A theme that uses the terminal's own palette, light or dark. The stylesheets adapt to it under `:ansi`."""
THEMES = (CALM, LIGHT, SIXTEEN)
COLOURS: Final = (
    "primary", "secondary", "accent", "success", "warning", "error",
    "foreground", "background", "surface", "panel", "boost", "border",
)  # fmt: skip
FILE_BYTES_MAX: Final = 16 * KIB
FILES_MAX: Final = 500


def own_themes(folder: Path) -> tuple[list[Theme], list[str]]:
    """Load the user's themes from the TOML files in `folder`. Return them with an error for each skipped file."""
    themes, problems = [], []
    files = sorted(folder.glob("*.toml"))
    if len(files) > FILES_MAX:
        problems.append(f"{folder} holds {len(files):,} themes; only the first {FILES_MAX:,} by name are read")
    for file in files[:FILES_MAX]:
        try:
            if not file.is_file():  # each pipe would delay the start
                raise ValueError("not a regular file")
            themes.append(_theme(file.stem, parse_toml(read_text(file, FILE_BYTES_MAX, "a theme"), file)))
        except LimitError as error:
            problems.append(str(error))
        except (OSError, ValueError) as error:
            problems.append(f"{file}: {shorten(error, 300)}")
    return themes, problems


def _theme(name: str, values: dict[str, Any]) -> Theme:
    """Build a theme from `values`, with defaults from the built-in dark or light theme. Raises ValueError."""
    dark = values.pop("dark", True)
    if dark not in (True, False):
        raise ValueError(f"the theme's setting dark = {dark!r} must be true or false")
    for colour, value in values.items():
        if colour not in COLOURS:
            raise ValueError(
                f"unknown colour {colour!r} in the theme; expected one of {', '.join(COLOURS)}, or the true/false "
                "setting `dark`"
            )
        try:
            Color.parse(str(value))
        except ColorParseError:
            raise ValueError(f"{colour} = {value!r} is not a colour; expected a value like '#4fc3b0'") from None
    base = CALM if dark else LIGHT
    border = values.pop("border", base.variables["border"])
    return replace(base, name=name, **values, variables=base.variables | {"border": border})


def remembered(file: Path | None, color_system: str | None) -> str:
    """Return the name of the saved theme, or of a default theme that suits the terminal's colour system."""
    if file is None:
        return CALM.name
    with contextlib.suppress(OSError, UnicodeDecodeError, LimitError):
        return read_text(file, FILE_BYTES_MAX).strip()
    return SIXTEEN.name if color_system == "standard" else CALM.name


def remember(file: Path, name: str) -> None:
    """Save `name` in `file` for later monitors, ignoring write errors."""
    with contextlib.suppress(OSError):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{name}\n", encoding="utf-8")


def install_themes(app: App[bool], theme_file: Path | None) -> list[str]:
    """Register all themes and select the remembered one. Return the problems with the user's own themes."""
    themes = list(THEMES)
    problems: list[str] = []
    if theme_file is not None:
        own, problems = own_themes(theme_file.with_name("themes"))
        themes += own
    for theme in themes:
        app.register_theme(theme)
    name = remembered(theme_file, app.console.color_system)
    app.theme = name if name in app.available_themes else CALM.name
    return problems
