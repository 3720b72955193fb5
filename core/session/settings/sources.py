"""Builds settings from flags, the environment and TOML files, explains bad values, and stores a session's settings."""

from __future__ import annotations

import functools
import logging
import os
import tomllib
from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final

from pydantic import BaseModel, ValidationError

from core.model.errors import ConfigError
from core.model.text.masking import mask_text
from core.session.process.disk_trouble import explained
from core.session.settings.fields import ENVIRONMENT_PREFIX, RETIRED_SETTINGS, Settings
from core.session.settings.stored_defaults import STORED_DEFAULTS
from core.session.settings.upgrade_mark import without_mark
from core.session.settings.values import as_text, shown_value
from net import bounded
from net.storage.files import PRIVATE, replace_file

FILE_BYTES_MAX: Final = bounded.MIB
NAMES_MAX: Final = 1_000
PROBLEMS_SHOWN: Final = 10


def read_text(path: Path) -> str:
    """Read a settings file in UTF-8. Raises ConfigError with the cause and the remedy."""
    try:
        return bounded.read_text(path, FILE_BYTES_MAX, "a settings file")
    except bounded.LimitError as error:
        raise ConfigError(str(error)) from None
    except FileNotFoundError:
        raise ConfigError(f"{path} does not exist") from None
    except OSError as error:
        raise ConfigError(explained(error)) from None
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ConfigError(f"{path}, line {line}: this is not UTF-8; save the file as UTF-8 in your editor") from None


def read_toml(path: Path) -> dict[str, Any]:
    return parse_settings(path, read_text(path))


def parse_settings(path: Path, text: str) -> dict[str, Any]:
    try:
        return bounded.parse_toml(text, path)
    except bounded.LimitError as error:
        raise ConfigError(str(error)) from None
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(f"{path} is not valid TOML: {bounded.shorten(error, 200)}") from None


def _validated(values: Mapping[str, Any], *, are_complete: bool = False) -> Settings:
    """Build settings from untrusted `values`. Missing values come from the environment, unless `are_complete`.

    Raises ValidationError or ConfigError.
    """
    if len(values) > NAMES_MAX:
        raise ConfigError(f"more than {NAMES_MAX:,} settings are given; is this a settings file?")
    # pydantic-settings would take `_env_file` and the like for its own options, and read the files that they name.
    if reserved := [name for name in values if name.startswith("_")]:
        raise ConfigError(_no_such_setting(reserved[0]))
    if not are_complete:
        return Settings(**values)
    settings = Settings.__new__(Settings)
    BaseModel.__init__(settings, **values)  # Searching the environment takes ten times as long as validating.
    return settings


def load_settings(config_file: Path | None = None, **flags: Any) -> Settings:
    """Resolve the settings from flags, environment and file. Flags that are None are ignored.

    Raises ConfigError naming every bad setting with its value, or the file that cannot be read.
    """
    given = {name: value for name, value in flags.items() if value is not None}
    written = {} if config_file is None else read_toml(config_file)
    return resolve_settings(written, given)


def resolve_settings(written: Mapping[str, Any], given: dict[str, Any]) -> Settings:
    """Resolve the settings from a file's values, the environment and the flags in `given`. Raises ConfigError."""
    environment = {name.upper() for name in os.environ}
    # Arguments of Settings override the environment, so drop the file's values that the environment must override.
    from_file = {k: v for k, v in written.items() if f"{ENVIRONMENT_PREFIX}{k.upper()}" not in environment}
    try:
        settings = _validated(from_file | given | _merged_parameters(from_file, given))
    except ValidationError as error:
        raise ConfigError(explain(error)) from None
    keeps_holdings = settings.venue_address and settings.existing_holdings == "keep"
    if (settings.market or keeps_holdings) and "account" not in settings.model_fields_set:
        return settings.model_copy(update={"account": "spot"})
    return settings


def _merged_parameters(from_file: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, str]:
    """Return the file's `strategy_parameters` followed by the given ones, which override them one by one.

    The file's parameters belong to its strategy, so they do not apply to another one.
    """
    name = "strategy_parameters"
    texts = [as_text(name, source.get(name)) for source in (from_file, given)]
    if "strategy" in given or not all(text and isinstance(text, str) for text in texts):
        return {}
    return {name: ",".join(texts)}


def read_settings(path: Path, *, to_run: bool = True) -> Settings:
    """Read a session's settings as `write_settings` stored them. The current environment is ignored.

    Raises ConfigError naming every bad setting with its value, or the file that cannot be read. Unless `to_run` is set,
    names and choices that this release does not know only cause a warning.
    """
    text = read_text(path)
    written = parse_settings(path, text)
    if text and not text.endswith("\n"):  # a truncated value can still be valid: 1 instead of 1000
        raise ConfigError(f"{path} is truncated; start a new session")
    try:
        if to_run:
            return _stored(written)
        settings, unknown = known_settings(written)
    except ValidationError as error:
        raise ConfigError(explain(error)) from None
    if unknown:
        _warn_once(f"{path}: {unknown}")
    return settings


def _stored(written: Mapping[str, Any]) -> Settings:
    """Build settings from the values stored in a session, ignoring the environment and today's defaults."""
    missing = {name: STORED_DEFAULTS[name] for name in Settings.model_fields if name not in written}
    return _validated(missing | without_mark(written), are_complete=True)


def known_settings(written: Mapping[str, Any]) -> tuple[Settings, str]:
    """Return the stored settings that this release knows, and a description of unknown names and choices.

    Raises ValidationError for other bad values.
    """
    try:
        return _stored(written), ""
    except ValidationError as error:
        unknown = {str(each["loc"][0]) for each in error.errors() if each["type"] in _OF_ANOTHER_RELEASE}
        if not unknown:
            raise
    settings = _stored({name: value for name, value in written.items() if name not in unknown})
    listed = ", ".join(_assignment(name, written[name]) for name in written if name in unknown)
    return settings, f"this release does not know {bounded.shorten(listed, 400)}: ignored"


_OF_ANOTHER_RELEASE: Final = {"extra_forbidden", "literal_error", "enum"}


@functools.cache
def _warn_once(text: str) -> None:
    """Log a warning, which goes to standard error unless the calling program configures logging."""
    logging.getLogger("tradetui").warning(text)


def explain(error: ValidationError) -> str:
    """Describe each invalid setting in one short line without secrets."""
    lines = []
    for problem in error.errors()[:PROBLEMS_SHOWN]:
        name = ".".join(str(part) for part in problem["loc"])
        given = problem["input"]
        reason = problem["msg"].removeprefix("Value error, ")
        reason = bounded.shorten(mask_text(reason, given if isinstance(given, str) else ""), 400)
        if problem["type"] == "extra_forbidden":
            lines.append(_no_such_setting(name))
        else:  # without a name, the input is every setting
            lines.append(f"{_assignment(name, given)}: {reason}" if name else reason)
    if error.error_count() > PROBLEMS_SHOWN:
        lines.append(f"and {error.error_count() - PROBLEMS_SHOWN:,} more invalid settings")
    return "\n".join(lines)


def _assignment(name: str, value: Any) -> str:
    return f"{bounded.shorten(name)} = {bounded.shorten(mask_text(repr(shown_value(name, value))), 160)}"


def _no_such_setting(name: str) -> str:
    name = bounded.shorten(name)
    known = [each for each in Settings.model_fields if each not in RETIRED_SETTINGS]
    nearest = get_close_matches(name, known, 1)
    if not nearest:
        nearest = [each for each in known if name in each.split("_")]
    hint = f"did you mean {' or '.join(nearest)}?" if nearest else f"there are {', '.join(known)}"
    return f"{name}: there is no such setting; {hint}"


def storable(value: object) -> bool | int | float | str:
    """Return a setting's value as a file holds it: a number or a boolean as it is, and anything else as a string."""
    return value if isinstance(value, bool | int | float) else str(value)


def description_of(name: str) -> str:
    """Return a setting's docstring as one line."""
    return " ".join((Settings.model_fields[name].description or name).split())


def write_settings(settings: Settings, path: Path) -> None:
    """Write every setting with its docstring as TOML. The file has mode 0600 because it can hold secrets.

    Raises ConfigError if the file would be too large to read back.
    """
    import tomlkit  # Most commands write no settings.

    # One tomlkit document of all settings would take many times as long, at every start of a new session.
    text = "# The settings this session resolved to.\n"
    for name in Settings.model_fields:
        if name in RETIRED_SETTINGS and getattr(settings, name) == STORED_DEFAULTS[name]:
            continue
        value = tomlkit.item(storable(getattr(settings, name)))
        text += f"\n# {description_of(name)}\n{name} = {value.as_string()}\n"
    if len(text.encode()) > FILE_BYTES_MAX:
        raise ConfigError(f"the settings take more than {bounded.size_text(FILE_BYTES_MAX)}, the limit for their file")
    replace_file(path, text.encode(), mode=PRIVATE)
