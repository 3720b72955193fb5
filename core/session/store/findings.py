"""Stores the findings of a session's trial, so that they outlast a resume and reach the hosts that join."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from core.model.findings import Dependence, Finding
from net.bounded import MIB, LimitError, read_bytes

FINDINGS: Final = "strategy-check.json"

_tried: Final[dict[str, Sequence[Finding]]] = {}
"""The findings of the latest trial, keyed by the setting `strategy`. One trial serves all sessions of a sweep."""


def remember_findings(strategy: str, findings: Sequence[Finding]) -> None:
    """Keep the findings of a trial for the sessions that this process creates."""
    _tried[strategy] = findings


def write_findings(directory: Path, strategy: str) -> None:
    """Store the remembered findings, if there are any, in a new session. Raises OSError."""
    if findings := _tried.get(strategy):
        (directory / FINDINGS).write_bytes(msgspec.json.format(msgspec.json.encode(findings)))


def read_findings(directory: Path) -> tuple[Finding, ...]:
    try:
        return msgspec.json.decode(read_bytes(directory / FINDINGS, MIB), type=tuple[Finding, ...])
    except FileNotFoundError:
        return ()
    except (OSError, LimitError, msgspec.MsgspecError, UnicodeDecodeError):
        brief = "the result of the strategy's repeat check is lost"
        text = f"{brief}, because the session's {FINDINGS} is damaged; `tradetui doctor` runs the check again"
        return (Finding(Dependence.UNCHECKED, brief, text),)
