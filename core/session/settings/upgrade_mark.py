"""Marks a stored session as upgraded, so that an earlier release refuses it instead of misreading its log.

Every release refuses a session whose `rules` it does not know. The stored file therefore names the newest version that
has run the session, and keeps the version with which the session began as `first_rules`. `Settings.rules` is
the latter.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from core.model.rules import NEWEST_RULES
from net.storage.files import PRIVATE, replace_file

_FIRST_RULES: Final = "first_rules"


def mark_upgraded(settings_file: Path, first_rules: int) -> None:
    """Write the mark into a session's settings file, unless it is there or not needed. Raises OSError."""
    if first_rules == NEWEST_RULES:
        return
    import tomlkit

    document = tomlkit.parse(settings_file.read_text(encoding="utf-8-sig"))
    if document.get("rules") != NEWEST_RULES:
        document["rules"] = NEWEST_RULES
        document[_FIRST_RULES] = first_rules
        replace_file(settings_file, document.as_string().encode(), mode=PRIVATE)


def without_mark(written: Mapping[str, Any]) -> dict[str, Any]:
    """Return stored settings as they were before `mark_upgraded`. The mark of a later release stays, to be refused."""
    values = dict(written)
    first_rules = values.pop(_FIRST_RULES, None)
    if first_rules is not None and values.get("rules") in range(NEWEST_RULES + 1):
        values["rules"] = first_rules
    return values
