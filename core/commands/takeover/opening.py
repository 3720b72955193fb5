"""Converts what a new session takes over into its own ticks, lots and steps."""

from __future__ import annotations

import secrets
import time
from decimal import Decimal

from msgspec.structs import replace

from core.commands.takeover.books import day_of
from core.commands.takeover.inheritance import Inheritance, figure
from core.formats import amount_decimals, format_amount
from core.market.symbols import plain_symbol
from core.model.rules import RULES_OF_TAKEOVERS
from core.model.scale import scale_of
from core.runtime.session import OPERATOR_ID, Session
from core.runtime.session.market import live_market, market_data
from core.runtime.session.takeover import Opening, Position, Takeover
from core.state.position_tracks import Tracks
from core.state.signed_changes import TradingState, encode_trading, sign_flatten, sign_trading
from core.state.snapshot import starting_portfolio
from net.identity import Identity


class Conversion:
    """Builds the takeover record of a session that has just been created with the inheritance's settings."""

    def __init__(self, session: Session, inheritance: Inheritance) -> None:
        self._session = session
        self._inheritance = inheritance
        self._settings = session.settings()
        self._data = market_data(session, self._settings)
        self._market = live_market(session) if self._settings.market else None
        self._scale = scale_of(self._data.spec)
        self._symbols = [plain_symbol(name) for name in self._scale.instruments]
        self._portfolio = starting_portfolio(self._settings, self._data.spec)
        positions = inheritance.positions
        self._positions = {at: positions[symbol] for at, symbol in enumerate(self._symbols) if symbol in positions}

    def takeover(self) -> Takeover:
        """Return the record, and add whatever does not fit the session to the inheritance's notices."""
        opening = Opening()
        if self._settings.rules >= RULES_OF_TAKEOVERS:
            opening = self._with_day_loss(Opening(tracks=self._tracks(), trading_change=self._trading_change()))
        elif self._positions or self._inheritance.day_losses:
            self._inheritance.warn(
                f"highs, triggered stops and the day's loss are not taken over: that needs rules = {RULES_OF_TAKEOVERS}"
            )
        return Takeover(
            token=secrets.token_hex(16),
            directory=str(self._session.directory),
            opening=opening,
            bought={symbol: each.amount - each.adopted for symbol, each in self._inheritance.positions.items()},
            remainders=self._remainders(),
            grant=self._inheritance.grant,
        )

    def _remainders(self) -> dict[str, Position]:
        remainders = {}
        for at, position in self._positions.items():
            symbol = self._symbols[at]
            rest = position.amount - self._portfolio.positions.item(at) * self._scale.lots[at].step
            if self._inheritance.is_sellable(symbol, rest):
                adopted = min(rest, position.adopted)
                remainders[symbol] = replace(position, amount=rest, adopted=adopted, unfilled=Decimal(0), stop=0)
            lot = self._scale.order_step(at)
            if self._inheritance.is_sellable(symbol, position.amount % lot):
                self._inheritance.warn(
                    f"cannot manage {figure(position.amount % lot)} {symbol}: it is less than this session's lot of "
                    f"{figure(lot)}, so no stop sells it. A later session with smaller --lot-sizes takes it over"
                )
        return remainders

    def _tracks(self) -> tuple[tuple[int, ...], ...]:
        if not self._positions:
            return ()
        tracks = Tracks._make(map(list, Tracks.undecided(len(self._symbols))))
        for at, position in self._positions.items():
            lots: int = self._portfolio.positions.item(at)
            if not lots and not position.stop:
                continue
            tracks.steps[at] = self._step_until(position.decided_ms)
            tracks.closes[at] = self._ticks(at, position.close)
            tracks.signals[at] = position.signal
            tracks.stops[at] = position.stop
            tracks.weights_ppm[at] = position.weight_ppm
            if position.signal > 0 and not position.stop:
                tracks.targets[at] = max(0, lots + int(position.unfilled / self._scale.lots[at].step))
            if lots:
                entry = round(self._portfolio.average_price(at))
                tracks.sides[at] = 1
                tracks.entry_steps[at] = self._step_until(position.entered_ms)
                tracks.highs[at] = self._ticks(at, position.high) if position.amount else entry
                tracks.lows[at] = self._ticks(at, position.low) if position.amount else entry
        return tracks.to_rows()

    def _ticks(self, at: int, price: Decimal) -> int:
        return max(1, self._scale.ticks[at].count_nearest(price))

    def _step_until(self, time_ms: int) -> int:
        """Return the last step before the session's start whose bar had closed by `time_ms`."""
        if self._market is None or not time_ms:
            return -1
        return min(-1, self._market.step_at(time_ms) - 1)

    def _trading_change(self) -> bytes:
        restriction = self._inheritance.restriction
        if restriction.state is TradingState.ACTIVE:
            return b""
        sign = Identity.load(self._session.key_file("operator-0"), OPERATOR_ID).sign
        now_ns = time.time_ns()
        reason = restriction.reason
        if closing := tuple(at for at, symbol in enumerate(self._symbols) if symbol in restriction.closing):
            change = sign_flatten(closing, reason=reason, pressed_ns=now_ns, signer=OPERATOR_ID, sign=sign)
        else:
            change = sign_trading(restriction.state, reason=reason, pressed_ns=now_ns, signer=OPERATOR_ID, sign=sign)
        return encode_trading(change)

    def _with_day_loss(self, opening: Opening) -> Opening:
        if self._market is None:
            return opening
        first_close_ms = self._market.closing_ms(0)
        loss = self._inheritance.day_losses.get(day_of(first_close_ms))
        if loss is None:
            return opening
        row = self._data.layout.row_of(0)
        closes = self._data.events.closes(row - 1, row)[0]
        for at, position in self._positions.items():
            loss += position.amount * (position.close - closes.item(at) * self._scale.ticks[at].step)
        account = self._portfolio.equity(closes) * self._data.spec.quantum
        if round(loss, amount_decimals(account)) > 0:
            lost = format_amount(loss, account)
            self._inheritance.note(f"today's loss of {lost} counts towards the daily loss limit")
        loss_quanta = self._scale.quantum.count_nearest(loss)
        day_equity_quanta = self._portfolio.equity(closes) + loss_quanta
        if day_equity_quanta <= 0:  # The day's profit exceeds this session's equity.
            return opening
        return replace(
            opening, day_ns=first_close_ms * 1_000_000, day_equity_quanta=day_equity_quanta, day_loss_quanta=loss_quanta
        )
