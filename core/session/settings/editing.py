"""Edits a configuration file in place: keeps comments and order, and writes only if every value is valid."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import tomlkit
from pydantic import ValidationError

from core.model.errors import ConfigError
from core.model.text.masking import mask_text
from core.session.settings.fields import DEFAULT_WORDS, ENVIRONMENT_PREFIX, Settings
from core.session.settings.sources import (
    description_of,
    explain,
    load_settings,
    parse_settings,
    read_text,
    resolve_settings,
    storable,
)
from net.storage.files import PRIVATE, replace_file


def with_text(settings: Settings, name: str, text: str) -> Settings:
    """Return a copy of `settings` with `name` parsed from `text`. Raises ConfigError naming the allowed values."""
    if name not in Settings.model_fields:
        raise ConfigError(f"{name}: there is no such setting")
    given = {each: getattr(settings, each) for each in settings.model_fields_set}  # Defaults may follow from `name`.
    try:
        return Settings(**(given | {name: text.strip()}))
    except ValidationError as error:
        raise ConfigError(explain(error)) from None


def settings_of(path: Path) -> Settings:
    """Resolve the settings from the file, if it exists, and the environment. Raises ConfigError."""
    return load_settings(path if path.is_file() else None)


def overridden(path: Path, changes: Mapping[str, object]) -> tuple[str, ...]:
    """Return the environment variables that override `changes`, just written to `path`. Raises ConfigError."""
    resolved = settings_of(path)
    return tuple(
        f"{ENVIRONMENT_PREFIX}{name.upper()}" for name, value in changes.items() if getattr(resolved, name) != value
    )


def write_changes(path: Path, changes: Mapping[str, object]) -> None:
    """Set these values in the file, creating it if needed and leaving the rest of its text unchanged.

    A new file, or one that holds a secret, gets mode 0600; any other keeps its mode.

    Raises ConfigError if the file or the result is invalid, and OSError if it cannot be written. In both cases the file
    is left unchanged.
    """
    before = read_text(path).replace("\r\n", "\n") if path.exists() else ""
    parse_settings(path, before)  # Applies the limits on nesting and size, and explains a syntax error.
    after = _edited(before, changes)
    written = parse_settings(path, after)
    resolve_settings(written, {})
    path.parent.mkdir(parents=True, exist_ok=True)
    holds_secret = any(map(written.get, ("on_alert", "heartbeat_url"))) or mask_text(after) != after
    mode = path.stat().st_mode & 0o777 if path.exists() and not holds_secret else PRIVATE
    replace_file(path, after.encode(), mode=mode)
    if mode != PRIVATE:
        path.chmod(mode)  # The umask may have narrowed it.


def _edited(text: str, changes: Mapping[str, object]) -> str:
    document = tomlkit.parse(text)
    for name, value in changes.items():
        if name not in document:
            if document.body:
                document.add(tomlkit.nl())
            document.add(tomlkit.comment(description_of(name)))
        document[name] = DEFAULT_WORDS[name] if name in DEFAULT_WORDS and not value else storable(value)
    return document.as_string()
