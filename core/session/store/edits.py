"""Notices that the user has edited a strategy since its session copied it."""

from __future__ import annotations

from core.session.project.project import changed_files
from core.session.store import Session
from core.session.strategy_source import strategy_sources


def changed_strategy_notice(session: Session) -> str:
    """Return a warning if the user has edited a strategy's files since the session copied them; otherwise ''."""
    folder = session.directory / "strategy"
    if not folder.is_dir():
        return ""
    files = [source.file for source in strategy_sources(session.settings().strategy) if source.file is not None]
    if not (changed := changed_files(files, folder)):
        return ""
    more = f" and {len(changed) - 1:,} more of the strategy's files" if len(changed) > 1 else ""
    return (
        f"{changed[0]}{more} changed after this session was created, and the session runs its stored copy; to run the "
        "edited strategy, stop this session and repeat the command that created it"
    )
