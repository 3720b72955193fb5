"""The files by which a position passes from one session to the next on the same account, exactly once.

A takeover changes several folders, so it is a two-phase commit:

1. The new session is created with `takeover.pending`. It cannot trade while that file exists.
2. Each earlier session gets an unconfirmed claim in its `handed-over.json`.
3. `takeover.pending` is renamed to `takeover.json`. This is the commit.
4. The claims are confirmed, so that they stay valid if the new session is moved or deleted.

An unconfirmed claim counts only if the session that it names has committed. After a crash at any step, each position
therefore belongs to exactly one session. A session with a valid claim on any of its symbols never trades again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Final

import msgspec

from core.model.errors import SessionError
from core.model.state.adopted_orders import AdoptedOrder
from core.model.stops import Distances
from core.session.store.directory import JSON_BYTES_MAX, DamagedSessionError, Session
from core.session.store.spares import keep_spares
from core.session.store.use import exclusive
from core.session.store.versions import Record, Versioned, decode_versioned
from net.bounded import read_bytes
from net.storage.files import replace_file, sync_file, sync_folder

PENDING: Final = "takeover.pending"
TAKEOVER: Final = "takeover.json"
HANDED_OVER: Final = "handed-over.json"


class OpenLot(msgspec.Struct, frozen=True, kw_only=True):
    """What is left of one purchase, or of one short sale."""

    decided_ms: int
    amount: Decimal
    value: Decimal
    fee: Decimal


class PastExit(msgspec.Struct, frozen=True, kw_only=True):
    """A `core.model.state.last_exits.LastExit`, independent of any session's ticks and steps."""

    decided_ms: int
    """Closing time of the last bar before the exit."""
    price: Decimal
    reason: int


class Position(msgspec.Struct, frozen=True, kw_only=True):
    """A position and the state of its stops, independent of any session's ticks, lots and steps."""

    amount: Decimal
    """Units of the base asset; 0 if only its signal, its stop or its last exit is left."""
    entry_price: Decimal
    close: Decimal
    """The last price at which the session valued the position."""
    high: Decimal
    low: Decimal
    unfilled: Decimal = Decimal(0)
    """The strategy's last target minus `amount`."""
    signal: int = 0
    stop: int = 0
    """The `Reason` of a triggered stop; otherwise 0."""
    entered_ms: int = 0
    """Closing time of the bar whose order opened the position; 0 if unknown."""
    decided_ms: int = 0
    """Closing time of the last bar at which the stops were checked; 0 if unknown."""
    weight_ppm: int = 0
    """The weight at the last rebalance by `Weights`, in millionths of equity; otherwise 0."""
    distances: Distances | None = None
    """None if the session's log has no stops, as before version 6 of the rules."""
    tick_size: Decimal = Decimal(0)
    """The unit of `Distances.prices`."""
    commission: Decimal = Decimal(0)
    """This field and the next two are those of `core.model.state.shortfalls.Shortfall`, in units of the base asset."""
    withdrawn: Decimal = Decimal(0)
    is_drained: bool = False
    former_strength: int = 0
    """The `Distances.strength` before the last decision. No alert may have reported yet that it has fallen."""
    has_rested: bool = False
    """Whether the position is known to have had a stop order, for which a sale by the owner may stand in."""
    is_tracked: bool = True
    """Whether a bar has been decided since the position was opened. If not, `high` and `low` are its entry price."""
    lots: tuple[OpenLot, ...] = ()
    """The parts of `amount`, oldest first; empty if they are not on record."""
    leaving: Decimal = Decimal(0)
    """What an unfinished exit must still trade, and that exit's `Reason`."""
    leaving_reason: int = 0
    last_exit: PastExit | None = None

    @property
    def stays_flat(self) -> bool:
        """Whether nothing may be bought while the signal lasts, even if nothing is held."""
        return bool(self.stop) or self.is_drained


class Opening(msgspec.Struct, frozen=True, kw_only=True):
    """What a session's state starts with besides its settings, in that session's units."""

    tracks: tuple[tuple[int | float, ...], ...] = ()
    """For each instrument, the fields of `core.model.state.position_tracks.Tracks`. Earlier bars have negative
    steps."""
    trading_change: bytes = b""
    """An encoded halt, or a change to reducing, signed by this session's first operator."""
    day_ns: int = 0
    """A market time in the day whose loss carries over; 0 if none does."""
    day_equity_quanta: int = 0
    """The equity from which that day's loss is measured."""
    day_worst_loss: float = 0.0
    """The `DayRecord.worst_loss` of that day."""
    exits: tuple[tuple[int, ...], ...] = ()
    """The rows of `core.model.state.due_targets.DueTargets`: what is sold as soon as the swarm runs."""
    last_exits: tuple[tuple[int, ...], ...] = ()
    """A result of `core.model.state.last_exits.exit_rows`."""
    fired: tuple[tuple[int, int], ...] = ()
    """The instrument and the `Reason` of each stop that has fired unreported, while no swarm ran."""
    former_stops: tuple[tuple[int, int], ...] = ()
    """Each held instrument with its `Position.former_strength`."""
    lost_stops: tuple[int, ...] = ()
    """The instruments whose position had a stop that this session cannot keep."""
    shortfalls: tuple[tuple[int, ...], ...] = ()
    """The rows of `core.model.state.shortfalls.Shortfalls`."""
    stops: bytes = b""
    """The stop orders that rest at the venue, as encoded `core.model.state.stops.StopOrders`."""
    in_doubt: tuple[AdoptedOrder, ...] = ()
    kept_lots: tuple[tuple[int, int], ...] = ()
    """Each instrument with the lots that the owner keeps aside; empty without `keep`, or before version 7."""
    rested: tuple[int, ...] = ()
    """The instruments of `kept_lots` with `Position.has_rested`."""
    limits_change: bytes = b""
    """An encoded change to the limits of the earlier sessions, signed by this session's first operator."""
    remembered: bytes = b""
    """The strategies' remembered values, as encoded `core.model.state.remembered.RememberedValues`."""
    parameters: dict[str, float] = {}
    """The values that an operator has given to the strategies' parameters."""
    lots: dict[int, tuple[tuple[int, int, int, int], ...]] = {}
    """By instrument, the rows of `core.model.state.portfolio.Portfolio.open_lots`."""
    marks: tuple[int, ...] = ()
    """Each instrument's last price in the earlier books, or else its last close; empty without such books."""


class AccountedTrades(msgspec.Struct, frozen=True):
    """The trades of one symbol that the earlier sessions have booked. Any other is the owner's, and still to book."""

    up_to_id: int
    """All trades up to this id are booked; 0 if the account had none."""
    later_ids: tuple[int, ...] = ()


class StopSale(msgspec.Struct, frozen=True, kw_only=True):
    """What a predecessor's stop order sold while no swarm ran."""

    order: str
    symbol: str
    amount: Decimal
    price: Decimal
    reason: int


class Takeover(Versioned, frozen=True, kw_only=True):
    """What a session took over when it was created. Symbols are spelled as by `plain_symbol`."""

    token: str
    """A random name that tells this session from a later one in the same folder."""
    directory: str
    """The folder in which the session was created."""
    opening: Opening = Opening()
    remainders: dict[str, Position] = msgspec.field(default_factory=dict)
    """By symbol, what was too small for this session's lots. It passes to the next session."""
    grant: str = ""
    """Identifies the session that was first granted this session's capital; empty if that is this session."""
    account_read_ms: int = 0
    """The exchange's time at which the start read the balances; 0 if it was not recorded."""
    trades: dict[str, AccountedTrades] = msgspec.field(default_factory=dict)
    """By symbol, the trades in the opening books. For any other symbol, those are all before `account_read_ms`."""
    default_limits: dict[str, float] = msgspec.field(default_factory=dict)
    """The inherited limits that no operator has set, as `SwarmState.limits_in_money` gives them."""
    stated_cash: Decimal | None = None
    """The `starting_cash` that the user has stated on paper. The stored setting is what was left."""
    stop_sales: tuple[StopSale, ...] = ()
    """No gateway reports these sales, so the session's recorder sends their notices from here."""


class Claim(msgspec.Struct, frozen=True):
    """A later session's claim on some symbols."""

    successor: str
    token: str
    symbols: tuple[str, ...]
    is_confirmed: bool = False

    def is_valid(self) -> bool:
        if self.is_confirmed:
            return True
        takeover = read_takeover(Session(Path(self.successor)))
        return takeover is not None and takeover.token == self.token


class SettledFill(msgspec.Struct, frozen=True, kw_only=True):
    trade_id: int
    lots: int
    price_ticks: int
    fee_quanta: int
    ts_ns: int
    cost: tuple[int | str, ...] | None
    """The commission as a row of a journal, if the venue named its asset."""


class SettledOrder(msgspec.Struct, frozen=True, kw_only=True):
    """The end of an order, which a takeover found at the venue. Its units are those of the earlier session."""

    name: str
    terms: tuple[int, int, int, int, int]
    """Instrument, side, lots, limit or trigger, and market step."""
    reason: int
    """A stop order's `Reason`; otherwise 0."""
    state: str
    fills: tuple[SettledFill, ...]
    """The fills that neither the session's log nor its journal has."""


class HandedOver(Versioned, frozen=True):
    claims: tuple[Claim, ...] = ()
    positions: dict[str, Position] | None = None
    """The session's final positions, stored because a venue forgets old orders; None if those were not settled."""
    orders: tuple[SettledOrder, ...] = msgspec.field(default=(), name="stops")
    """The ends that takeovers have found. Release 0.6 named this field, and stored only those of stop orders."""

    @property
    def symbols(self) -> set[str]:
        return {symbol for claim in self.claims for symbol in claim.symbols}


@dataclass(frozen=True, slots=True)
class Cession:
    """The symbols that an earlier session is about to give up."""

    session: Session
    symbols: tuple[str, ...]
    positions: dict[str, Position] | None
    active_ns: int
    """The session's `last_active_ns` before its books were read."""
    orders: tuple[SettledOrder, ...] = ()
    """The ends that this takeover has found. `positions` includes their fills."""


def read_takeover(session: Session) -> Takeover | None:
    """Return the session's committed takeover, if any. Raises NewerFormatError, or SessionError if it is damaged."""
    return _read(session.directory / TAKEOVER, Takeover)


def read_opening(session: Session) -> Opening:
    takeover = read_takeover(session)
    return Opening() if takeover is None else takeover.opening


def read_handed_over(session: Session) -> HandedOver:
    """Return the valid claims on a session. Raises NewerFormatError, or SessionError if a file is damaged."""
    stored = _read(session.directory / HANDED_OVER, HandedOver) or HandedOver()
    claims = tuple(claim for claim in stored.claims if claim.is_valid())
    return HandedOver(claims, stored.positions, stored.orders) if claims else HandedOver()


def is_pending(session: Session) -> bool:
    return (session.directory / PENDING).exists()


def last_active_ns(session: Session) -> int:
    """Return when a node last wrote its log, or else when the session committed its takeover, or else 0."""
    files = [*session.directory.glob("node-*/log"), *session.directory.glob(TAKEOVER)]
    return max((file.stat().st_mtime_ns for file in files), default=0)


def must_own_positions(session: Session) -> None:
    """Raise SessionError if the session may not trade, because its positions belong to another session."""
    name = session.directory.name
    if is_pending(session):
        raise SessionError(
            f"the creation of session {name} was interrupted, so it took nothing over and cannot trade; start a new "
            "session"
        )
    read_takeover(session)  # Otherwise each member would fail on an unreadable file, after the start had succeeded.
    if claims := read_handed_over(session).claims:
        raise SessionError(
            f"session {name} cannot trade again, because {claims[-1].successor} has taken over from it; resume the "
            "account's newest session, or start a new one"
        )


@contextlib.contextmanager
def pending(session: Session) -> Iterator[None]:
    """Keep the session that the block creates from trading until `commit`. Raises SessionError or OSError."""
    if session.settings_file.exists():
        raise SessionError(f"{session.directory} already holds a session; choose another --session or attach to it")
    session.directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    files_before = set(session.directory.iterdir())
    replace_file(session.directory / PENDING, b"")
    try:
        yield
    finally:
        if not session.settings_file.exists():
            (session.directory / PENDING).unlink(missing_ok=True)
    # After the commit, only this folder has the positions, so it must survive a power cut.
    for path in set(session.directory.iterdir()) - files_before:
        sync_tree(path)
    sync_folder(session.directory.parent)


def commit(session: Session, takeover: Takeover, cessions: Sequence[Cession]) -> None:
    """Move the ceded symbols to the pending `session`. The caller must hold the account's lock.

    Raises SessionError, and moves nothing, if an earlier session has run since its books were read. Raises OSError.
    """
    with contextlib.ExitStack() as locks:
        for cession in cessions:
            earlier = cession.session
            is_free = locks.enter_context(exclusive(earlier.directory))
            if not is_free or earlier.running() is not None or last_active_ns(earlier) != cession.active_ns:
                raise SessionError(
                    f"session {earlier.directory.name} was started meanwhile, so nothing was taken over; stop it, and "
                    "start a new session"
                )
        _write(session.directory / PENDING, takeover)
        for cession in cessions:
            _claim(cession, takeover, is_confirmed=False)
        (session.directory / PENDING).replace(session.directory / TAKEOVER)
        sync_folder(session.directory)
        for cession in cessions:
            _claim(cession, takeover, is_confirmed=True)
            keep_spares(cession.session)
        keep_spares(session)


def _claim(cession: Cession, takeover: Takeover, *, is_confirmed: bool) -> None:
    before = read_handed_over(cession.session)
    others = [claim for claim in before.claims if claim.token != takeover.token]
    claim = Claim(takeover.directory, takeover.token, cession.symbols, is_confirmed=is_confirmed)
    positions = before.positions if cession.positions is None else cession.positions
    orders = {each.name: each for each in (*before.orders, *cession.orders)}
    _write(cession.session.directory / HANDED_OVER, HandedOver((*others, claim), positions, tuple(orders.values())))


def sync_tree(path: Path) -> None:
    if path.is_dir():
        for child in path.iterdir():
            sync_tree(child)
        sync_folder(path)
    elif path.is_file():
        with path.open("rb") as file:
            sync_file(file.fileno())


def _write(path: Path, record: Versioned) -> None:
    replace_file(path, msgspec.json.encode(record))


def _read(path: Path, shape: type[Record]) -> Record | None:
    try:
        return decode_versioned(read_bytes(path, JSON_BYTES_MAX), shape, path)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except (ValueError, RecursionError, msgspec.MsgspecError):
        raise DamagedSessionError(
            f"{path} is damaged, so it is unknown which session owns the positions; restore the file, or move that "
            "session's folder away"
        ) from None
