"""Converts what a new session takes over into its own ticks, lots and steps."""

from __future__ import annotations

import secrets
import time
from collections.abc import Collection, Mapping
from decimal import Decimal

import numpy as np
from msgspec.structs import replace

from core.model.market.symbols import plain_symbol
from core.model.proposals import EXIT_NAMES, Reason
from core.model.scale import scale_of
from core.model.state.due_order import DueOrder
from core.model.state.due_targets import exit_row
from core.model.state.last_exits import exit_rows
from core.model.state.position_tracks import Tracks
from core.model.state.signed_changes import TradingState, encode_change, sign_flatten, sign_limits, sign_trading
from core.model.stops import levels_of
from core.model.text.formats import amount_decimals, format_amount
from core.orders.takeover.adoption import adopted_orders, stop_text
from core.orders.takeover.books import day_of
from core.orders.takeover.controls import CarriedControls
from core.orders.takeover.day_books import carried_loss
from core.orders.takeover.inheritance import Inheritance, figure
from core.orders.takeover.positions import PositionConverter
from core.orders.takeover.remembered import carry_values
from core.orders.takeover.stop_books import amounts_of
from core.session.genesis import starting_limits, starting_portfolio
from core.session.store import OPERATOR_ID, Session
from core.session.store.market import live_market, market_data
from core.session.store.takeover import Opening, Position, Takeover
from net.identity import Identity


def _without_shortfall(position: Position) -> Position:
    """Return the position with a target that no longer includes its commission and its withdrawals."""
    missing = min(max(position.unfilled, Decimal(0)), position.commission + position.withdrawn)
    unfilled = position.unfilled - missing
    return replace(position, unfilled=unfilled, commission=Decimal(0), withdrawn=Decimal(0), is_drained=False)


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
        self._limits = starting_limits(self._settings, self._data.spec, self._portfolio.starting_cash)
        self._converter = PositionConverter(self._scale, self._market, self._portfolio)
        positions = inheritance.positions
        self._positions = {at: positions[symbol] for at, symbol in enumerate(self._symbols) if symbol in positions}
        rows = {at: self._converter.to_lots(at, position) for at, position in self._positions.items()}
        self._lots = {at: each for at, each in rows.items() if each}
        for at, each in self._lots.items():
            self._portfolio.inherit_lots(at, each)
        self._stops = adopted_orders(inheritance.stops, self._scale)

    def takeover(self, declared: Mapping[str, Collection[str]]) -> Takeover:
        """Return the record, and add whatever does not fit the session to the inheritance's notices.

        `declared` is `Readiness.remembered`.
        """
        controls = self._controls()
        opening = self._with_day_loss(self._opening())
        self._warn_of_other_times()
        first_close_ms = 0 if self._market is None else self._market.closing_ms(0)
        remembered = carry_values(self._inheritance, declared, symbols=self._symbols, first_close_ms=first_close_ms)
        return Takeover(
            token=secrets.token_hex(16),
            directory=str(self._session.directory),
            opening=replace(
                opening,
                limits_change=self._limits_change(controls),
                parameters=controls.parameters,
                remembered=remembered.to_bytes(),
            ),
            remainders=self._remainders(),
            grant=self._inheritance.grant,
            account_read_ms=self._inheritance.view.read_ms,
            trades=self._inheritance.trades,
            default_limits=controls.default_limits,
            stated_cash=self._inheritance.stated_cash,
            stop_sales=tuple(sale for legacy in self._inheritance.legacies for sale in legacy.stop_sales),
        )

    def _remainders(self) -> dict[str, Position]:
        remainders = {}
        for at, position in self._positions.items():
            symbol = self._symbols[at]
            rest = position.amount - self._portfolio.positions.item(at) * self._scale.lots[at].step
            if self._inheritance.is_sellable(symbol, rest):
                remainders[symbol] = replace(
                    _without_shortfall(position), amount=rest, unfilled=Decimal(0), stop=0, lots=(), leaving=Decimal(0)
                )
            lot = self._scale.order_step(at)
            if self._inheritance.is_sellable(symbol, position.amount % lot):
                self._inheritance.warn(
                    f"cannot manage {figure(position.amount % lot)} {symbol}: it is less than this session's lot of "
                    f"{figure(lot)}, so no stop sells it. A later session with smaller --lot-sizes takes it over"
                )
        return remainders

    def _opening(self) -> Opening:
        held = self._held()
        tracks = Tracks.undecided(len(self._symbols))
        exits = []
        shortfalls = []
        last_exits = {}
        for at, position in self._positions.items():
            kept = replace(position, distances=None) if self._inheritance.why_no_stops else position
            tracks = tracks.replaced([at], self._converter.to_tracks(at, kept))
            if at in held and position.stop:
                sale = self._exit(at, self._portfolio.positions.item(at) * self._scale.lots[at].step, position.stop)
                exits.append(exit_row(sale, kept_lots=0))
                self._announce_sale(sale)
            elif at in held:
                if (sale := self._exit(at, position.leaving, position.leaving_reason)).lots:
                    exits.append(exit_row(sale, kept_lots=abs(self._portfolio.positions.item(at)) - sale.lots))
                self._announce_levels(at, position, tracks.best_close(at, 1 if position.amount > 0 else -1))
            if position.last_exit is not None:
                last_exits[at] = self._converter.to_last_exit(at, position.last_exit)
            if (shortfall := self._converter.to_shortfall(at, kept)).lots:
                shortfalls.append((at, *map(int, shortfall)))
            if kept.is_drained:
                self._inheritance.warn(
                    f"{figure(kept.withdrawn)} {self._symbols[at]} have left the account, and are not bought again "
                    "until the signal changes, or you run `tradetui resume` while trading is active"
                )
        doubts = [each for legacy in self._inheritance.legacies for each in legacy.doubts]
        for stop in self._inheritance.stops:
            if all(each.order.request != stop.request for each in doubts):
                self._inheritance.note(f"{stop_text(stop)} still rests at the exchange, and this session takes it over")
        for doubt in doubts:
            self._inheritance.warn(
                f"order {doubt.order.request.client_order_id} in {doubt.symbol} is still in doubt, and this session "
                "keeps looking it up; see `tradetui resolve`"
            )
        kept_lots = self._kept_lots()
        return Opening(
            stops=self._stops.to_bytes(),
            in_doubt=tuple(each.converted(self._scale) for each in doubts if not each.order.request.trigger_ticks),
            tracks=tracks.to_rows() if self._positions else (),
            trading_change=self._trading_change(),
            fired=self._firings(held),
            former_stops=tuple((at, each.former_strength) for at, each in held.items()),
            lost_stops=tuple(at for at, each in held.items() if self._loses_stop(each)),
            exits=tuple(exits) if self._sells_at_once else (),
            last_exits=exit_rows(last_exits),
            shortfalls=tuple(shortfalls),
            kept_lots=kept_lots,
            rested=tuple(at for at, each in held.items() if kept_lots and each.has_rested),
            lots=self._lots,
            marks=self._marks() if self._inheritance.legacies and self._market is not None else (),
        )

    def _exit(self, at: int, amount: Decimal, reason: int) -> DueOrder:
        held_lots: int = self._portfolio.positions.item(at)
        lots = min(int(abs(amount) / self._scale.lots[at].step), abs(held_lots))
        return DueOrder(at, side=-1 if held_lots > 0 else 1, lots=lots, reason=reason)

    def _marks(self) -> tuple[int, ...]:
        row = self._data.layout.row_of(0)
        marks = self._data.events.closes(row - 1, row)[0].tolist()
        for at, position in self._positions.items():
            if position.amount:
                marks[at] = max(1, self._scale.ticks[at].count_nearest(position.close))
        return tuple(marks)

    def _kept_lots(self) -> tuple[tuple[int, int], ...]:
        if self._settings.existing_holdings != "keep":
            return ()
        kept = []
        for at, symbol in enumerate(self._symbols):
            if (amount := self._inheritance.kept(symbol)) is None:
                continue
            if at in self._positions:
                amount += self._positions[at].amount
            kept.append((at, max(int(amount / self._scale.lots[at].step) - self._portfolio.positions.item(at), 0)))
        return tuple(kept)

    def _firings(self, held: dict[int, Position]) -> tuple[tuple[int, int], ...]:
        """Return `Opening.fired`: the stop orders that have sold, and the stops that this session must sell."""
        sold = {self._symbols.index(symbol): reason for symbol, reason in self._inheritance.fired.items()}
        return tuple((sold | {at: each.stop for at, each in held.items() if each.stop}).items())

    def _loses_stop(self, position: Position) -> bool:
        has_stop = position.distances is not None and position.distances.strength > 0
        return has_stop and bool(self._inheritance.why_no_stops)

    @property
    def _sells_at_once(self) -> bool:
        return self._market is not None

    def _held(self) -> dict[int, Position]:
        """Return the positions that are large enough for an order."""
        return {
            at: each
            for at, each in self._positions.items()
            if self._portfolio.positions.item(at) and self._inheritance.is_sellable(self._symbols[at], abs(each.amount))
        }

    def _announce_sale(self, sale: DueOrder) -> None:
        amount = figure(sale.lots * self._scale.lots[sale.instrument].step)
        when = "at once" if self._sells_at_once else "at its first close, if its strategy has stops"
        if sale.reason == Reason.TAKE_PROFIT:
            when = "only at that level or better" if not self._inheritance.why_no_stops else "only on a signal"
        if self._inheritance.restriction.state is TradingState.HALTED:
            when = "only after `tradetui reduce` or `tradetui resume`, because trading is halted"
        self._inheritance.warn(
            f"{self._symbols[sale.instrument]} has reached its {EXIT_NAMES[sale.reason]}: this session will sell "
            f"{amount} {when}"
        )

    def _announce_levels(self, at: int, position: Position, best_ticks: int) -> None:
        inheritance = self._inheritance
        symbol = self._symbols[at]
        if position.distances is None:
            outcome = inheritance.why_no_stops or "it has none until the strategy sets one at a close"
            inheritance.warn(f"any stop of {symbol} is lost, because the earlier session did not log stops; {outcome}")
            return
        entry = self._portfolio.entry_price(at, self._scale.order_lots[at])
        distances = self._converter.to_distances(at, position)
        levels = levels_of(
            side=1 if position.amount > 0 else -1, entry=entry, best=best_ticks or entry, distances=distances
        )
        named = {levels.stop_reason: levels.stop_ticks, Reason.TAKE_PROFIT: levels.take_profit_ticks}
        tick = self._scale.ticks[at].step
        exits = " and ".join(
            f"its {EXIT_NAMES[reason]} at {figure(ticks * tick)}" for reason, ticks in named.items() if ticks
        )
        if not exits:
            return
        should_rest = position.distances.has_stop_within_bar and inheritance.has_stop_orders(symbol)
        if inheritance.why_no_stops:
            inheritance.warn(f"{symbol} loses {exits}: {inheritance.why_no_stops}")
        elif should_rest and symbol not in amounts_of(inheritance.stops):
            inheritance.warn(f"{symbol} keeps {exits}, but no order for it rests at the exchange now")
        else:
            inheritance.note(f"{symbol} keeps {exits}, even if the strategy states none; math.inf removes an exit")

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
        return encode_change(change)

    def _warn_of_other_times(self) -> None:
        had_same_dates = all(legacy.dates_daily_bars for legacy in self._inheritance.legacies)
        if not had_same_dates and self._data.date_offset_ns:
            self._inheritance.warn(
                "`market.time` is now a daily bar's date, one day earlier than in the session that is taken over; if "
                "your strategy subtracts from it to get the date, remove that"
            )

    def _controls(self) -> CarriedControls:
        inheritance = self._inheritance
        earlier = {each.name: each.controls for each in inheritance.legacies if each.controls is not None}
        carried = CarriedControls(
            self._settings, self._limits, earlier, quantum=self._data.spec.quantum, is_resized=inheritance.is_resized
        )
        for text in carried.notices:
            inheritance.warn(text)
        return carried

    def _limits_change(self, carried: CarriedControls) -> bytes:
        if carried.limits == self._limits:
            return b""
        sign = Identity.load(self._session.key_file("operator-0"), OPERATOR_ID).sign
        # The earliest timestamp lets every change by an operator supersede this one, whatever the clocks say.
        return encode_change(sign_limits(carried.limits, signed_ns=1, signer=OPERATOR_ID, sign=sign))

    def _with_day_loss(self, opening: Opening) -> Opening:
        if self._market is None:
            return opening
        first_close_ms = self._market.closing_ms(0)
        results = self._inheritance.day_results.get(day_of(first_close_ms))
        if results is None:
            return opening
        equity_quanta = self._portfolio.equity(np.array(opening.marks))
        equity = equity_quanta * self._scale.quantum.step
        loss = carried_loss(results, equity)
        account = equity_quanta * self._data.spec.quantum
        if equity > 0 and round(loss, amount_decimals(account)) > 0:
            self._inheritance.note(
                f"today's loss counts towards the daily loss limit: {loss / (equity + loss):.2%}, which is "
                f"{format_amount(loss, account)} at this session's size"
            )
        day_equity_quanta = self._scale.quantum.count_nearest(equity + loss)
        if day_equity_quanta <= 0:
            return opening
        return replace(
            opening,
            day_ns=first_close_ms * 1_000_000,
            day_equity_quanta=day_equity_quanta,
            day_worst_loss=max(each.worst_loss for each in results),
        )
