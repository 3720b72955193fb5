"""Runs `tradetui pnl` in this process."""

from __future__ import annotations

import io
import json
from typing import Any

from rich.console import Console

from core.session.store import Session
from tui.cli.commands import build_parser


def pnl_text(session: Session, *flags: str) -> str:
    arguments = build_parser().parse_args(["pnl", str(session.directory), *flags])
    output = io.StringIO()
    assert arguments.run(arguments, Console(file=output, width=1_000)) == 0
    return output.getvalue()


def pnl_json(session: Session) -> dict[str, Any]:
    file = session.directory.with_name("pnl.json")
    pnl_text(session, "--json", str(file))
    return json.loads(file.read_text(encoding="utf-8"))
