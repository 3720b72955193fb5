"""Presents a bot's ledger as the trading page of `tradetui report`."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np

from core.market.market_time import market_time
from core.model.market.errors import MarketDataError
from core.model.text.formats import format_amount
from core.observe.ledger.bot_results import BotResults
from core.observe.ledger.chain import read_ledger
from core.observe.ledger.profit import EquityCurve, equity_curve
from core.observe.ledger.totals import Ledger
from core.observe.recorder.recording import RecordingError
from core.observe.report.layout import ReportTable, Section
from core.observe.report.trading.page import TradingResult, figure_text, result_sections, trip_sections
from core.observe.report.trading.pictures import Curves
from core.session.settings import Settings
from core.session.store import Session, SessionError
from core.session.strategy_source import strategy_sources

_UNAVAILABLE: Final = (SessionError, MarketDataError, RecordingError)


@dataclass(frozen=True, slots=True, kw_only=True)
class Trading:
    """What a report says about trades."""

    earned: EquityCurve | None = None
    """The session's own curve; None if it has not traded."""
    bot: BotResults | None = None
    sections: tuple[Section, ...] = ()
    """The trading page; empty for the built-in agents."""
    problem: str = ""
    """Why there is no ledger, and hence no `bot` or `sections`."""


def read_trading(session: Session, last_step: int | None) -> Trading:
    try:
        ledger = read_ledger(session, last_step)
    except _UNAVAILABLE as error:
        return Trading(earned=_earned(session, None), problem=str(error))
    earned = _earned(session, ledger if len(ledger.records) == 1 else None)
    settings = session.settings()
    sections = ledger_sections(ledger, earned, _what_traded(settings)) if settings.strategy else ()
    return Trading(earned=earned, bot=BotResults.of(ledger), sections=sections)


def _earned(session: Session, ledger: Ledger | None) -> EquityCurve | None:
    try:
        return equity_curve(session, ledger)
    except _UNAVAILABLE:  # The bot's earlier sessions may have traded nevertheless.
        return None


def _what_traded(settings: Settings) -> str:
    names = ", ".join(source.name for source in strategy_sources(settings.strategy))
    market = settings.market or f"the recorded prices {Path(settings.data).name}"
    return f"{names} on {market}, {'at an outside venue' if settings.venue_address else 'with simulated fills'}."


def ledger_sections(ledger: Ledger, earned: EquityCurve | None, subject: str) -> tuple[Section, ...]:
    """Lay out what the bot earned in all its sessions.

    `earned` is the curve of the newest session, if that has one. `subject` is a sentence on what traded where.
    """
    account = float(ledger.first_equity + ledger.transferred)
    lost = [f"Not included: {text}." for text in ledger.missing]
    result = TradingResult(
        account=account,
        final_equity=float(ledger.equity),
        profit=float(ledger.profit),
        total_return=ledger.total_return,
        fees=float(ledger.fees),
        curves=_curves(ledger),
        statistics=ledger.statistics,
        trips=ledger.round_trips,
        conditions=f"{subject} {_conditions(ledger, account)}",
        warnings=(*lost, *map(_as_sentence, ledger.records[-1].notes[1:])),
        figures=_further_figures(ledger, earned, account),
    )
    time_text = partial(market_time, daily=False if ledger.is_live else None)
    return (
        *result_sections(result),
        *_position_sections(ledger, result),
        *trip_sections(result, time_text, "tradetui pnl --round-trips FILE"),
    )


def _curves(ledger: Ledger) -> Curves:
    history = ledger.history
    held = ledger.buy_and_hold_returns
    exposure = history.exposure
    curves = Curves(
        times_ns=history.times_ns,
        growth=ledger.growth,
        held=None if held is None else 1.0 + held,
        invested=np.divide(exposure, history.equity, out=np.zeros(len(exposure)), where=history.equity > 0.0),
    )
    if not ledger.is_live:
        return curves
    # Starting holdings can lose value before the first close, and the largest drawdown counts that.
    return Curves(
        times_ns=np.append(curves.times_ns[0], curves.times_ns),
        growth=np.append(1.0, curves.growth),
        held=None if curves.held is None else np.append(1.0, curves.held),
        invested=np.append(curves.invested[0], curves.invested),
    )


def _conditions(ledger: Ledger, account: float) -> str:
    count = len(ledger.records)
    sessions = f"all {count:,} sessions of this bot" if count > 1 else "one session"
    since = market_time(ledger.began_ns, with_zone=True)
    sentences = [f"Since {since}, in {sessions}, from an equity of {format_amount(ledger.first_equity, account)}."]
    worth = format_amount(ledger.transferred, account, signed=True)
    if worth != format_amount(0.0, account, signed=True):
        sentences.append(f"Transfers, such as deposits and trades by hand, are worth {worth}; they are not profit.")
    sentences += map(_as_sentence, ledger.records[-1].notes[:1])
    return " ".join(sentences)


def _further_figures(ledger: Ledger, earned: EquityCurve | None, account: float) -> tuple[tuple[str, str], ...]:
    slippage = "–" if ledger.slippage_bps is None else f"{ledger.slippage_bps:.2f}"
    rows = [
        ("largest drawdown, amount", format_amount(ledger.statistics.curve.max_drawdown_amount, account)),
        ("turnover", format_amount(ledger.turnover, account)),
        ("slippage, bps", slippage),
    ]
    if earned is not None:
        scope = ", this session" if len(ledger.records) > 1 else ""
        rows.append((f"Sharpe ratio, annualised{scope}", earned.sharpe_ratio_told))
        rows.append((f"steps with a position{scope}", f"{earned.time_in_market:.1%}"))
    return tuple(rows)


def _position_sections(ledger: Ledger, result: TradingResult) -> list[Section]:
    rows = tuple(
        (symbol, figure_text(each.position), figure_text(each.price), result.money(float(each.position * each.price)))
        for symbol, each in ledger.symbols.items()
        if each.position
    )
    table = ReportTable(("instrument", "quantity", "last close", "value"), rows)
    return [Section("Open positions", (table,), is_folded=True)] if rows else []


def _as_sentence(note: str) -> str:
    return f"{note[:1].upper()}{note[1:]}."
