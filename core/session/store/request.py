"""Stores the settings that the user gave for a session, to tell whether a later command asks for the same.

`session.toml` cannot tell: it also holds the defaults of its release, and whatever the start took from the account.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Final

from core.session.project.project import changed_files
from core.session.settings import Settings
from core.session.settings.sources import storable
from core.session.store.directory import JSON_BYTES_MAX, Session, read_if_intact
from core.session.strategy_source import strategy_sources
from net.bounded import read_bytes
from net.storage.files import PRIVATE, replace_file

Request = dict[str, bool | int | float | str]
"""The value of each setting that a flag, the environment or the `--config` file gave."""

_FILE: Final = "request.json"
_CONFIG_FILE: Final = "config-path"
_OF_THE_COMMAND: Final = frozenset({"cycles", "kept_sessions", "keys", "serve_proxies"})
"""The settings that apply to one command, and not to the session that it starts."""


def request_of(settings: Settings) -> Request:
    return {name: storable(getattr(settings, name)) for name in sorted(settings.model_fields_set - _OF_THE_COMMAND)}


def write_request(session: Session, settings: Settings, config: Path | None = None) -> None:
    """Store the given settings, with mode 0600 because they can hold secrets, and their file's path. Raises OSError."""
    if config is not None:
        replace_file(session.directory / _CONFIG_FILE, os.fsencode(config.resolve()))
    replace_file(session.directory / _FILE, json.dumps(request_of(settings), indent=1).encode() + b"\n", mode=PRIVATE)


def has_request(session: Session) -> bool:
    return (session.directory / _FILE).exists()


def read_request(session: Session) -> Request | None:
    """Return the stored request; None if it is damaged or missing, as in a session of release 0.7."""
    return read_if_intact(session.directory / _FILE, Request)


def has_other_config(session: Session, config: Path | None) -> bool:
    """Return whether the session's settings came from another file than `config`, which still exists."""
    try:
        stored = Path(os.fsdecode(read_bytes(session.directory / _CONFIG_FILE, JSON_BYTES_MAX)))
    except (OSError, ValueError):
        return False
    return os.path.isfile(stored) and (config is None or stored != config.resolve())


def changes_since(session: Session, settings: Settings) -> list[str] | None:
    """Return the names of the settings and strategy files that differ from the session's; None if that is unknown."""
    stored = read_request(session)
    if stored is None:
        return None
    wanted = request_of(settings)
    names = sorted(name for name in stored | wanted if stored.get(name) != wanted.get(name))
    if "strategy" in names:
        return names
    files = [source.file for source in strategy_sources(settings.strategy) if source.file is not None]
    return names + [file.name for file in changed_files(files, session.directory / "strategy")]
