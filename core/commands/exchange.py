"""`tradetui exchange`: serves recorded market data through the Binance Spot API, on loopback only."""

from __future__ import annotations

import argparse
import re
import tempfile
import zlib
from dataclasses import replace
from decimal import Decimal, InvalidOperation
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_number
from core.market.choices import Wanted
from core.market.intervals import length_ms
from core.model.text.plain_text import without_controls
from core.session.home import sessions_root
from core.session.process.consoles import remarks
from core.session.process.output_file import add_json_flag, write_json
from core.session.settings import ConfigError
from net.transport.loopback import host_port

if TYPE_CHECKING:
    from core.exchanges.local.process import Venue
    from core.exchanges.local.settings import VenueSettings
    from core.exchanges.local.tape import Tape
    from core.market.events import MarketData
    from core.model.scale import MarketScale

QUOTES: Final = ("USDT", "USDC", "FDUSD", "BUSD", "TUSD", "EUR", "TRY", "BRL", "BTC", "ETH", "BNB", "USD")
"""Quote assets that are recognised at the end of a symbol."""
PRICE_BAND: Final = 5.0
NOTIONAL_MIN: Final = 5
COARSE_LOTS: Final = 100
"""An instrument gets a smaller lot if the account's cash buys fewer lots than this."""
SMALL_CASH: Final = 1_000
"""Less cash than this makes lots no smaller, because `NOTIONAL_MIN` then limits the orders."""
LOT_MIN: Final = Decimal("1e-8")
OPEN_ORDERS_MAX: Final = 200
SYMBOLS_MAX: Final = 10_000
OLDER_TRADES_MAX: Final = 1_000_000
REPEATED_ROWS_MAX: Final = 20_000
"""How far `--from` may lie beyond a recording's end: the longest live fit window, and as long a period after it."""
_LIMITS: Final = (
    (
        "--weights",
        "N/TIME",
        "6000/1m",
        "rate limit: the total request weight (as Binance counts it) allowed in each interval",
    ),
    ("--orders", "N/TIME,…", "50/10s,160000/1d", "rate limit: the maximum number of unfilled orders per interval"),
    ("--ban", "TIME", "2m", "length of the first ban for exceeding a rate limit; each further ban is twice as long"),
    ("--cut-after", "TIME", "24h", "close each WebSocket connection after it has been open this long"),
)
_FAULTS: Final = (
    ("--latency", "0ms", "delay added to every response"),
    ("--late", "9s", "delay of the orders selected by --late-rate"),
    ("--late-rate", 0.0, "share of WebSocket orders that are matched late"),
    ("--lag", "0ms", "delay before trades, orders and klines appear in history queries"),
    ("--reject-rate", 0.0, "share of orders that the exchange rejects"),
    ("--drop-rate", 0.0, "share of requests that get no response"),
    ("--disconnect-rate", 0.0, "share of requests on which the exchange drops the connection"),
    ("--shutdown-every", "0s", "announce a shutdown and close every connection at this interval"),
)
"""Flag, default and help of each injected fault. A string default is a duration, and a float is a probability."""


def add_exchange_command(commands: Commands) -> None:
    exchange = add_command(
        commands,
        "exchange",
        "serve recorded market data as a local exchange with the Binance Spot API",
        example="tradetui exchange --bar 1s --port 9000",
    )
    exchange.set_defaults(run=_exchange)
    _add_playback_flags(exchange)
    _add_account_flags(exchange)
    _add_limit_and_fault_flags(exchange)
    _add_actions(exchange)


def _add_playback_flags(exchange: argparse.ArgumentParser) -> None:
    exchange.add_argument(
        "--data",
        default="us-stocks",
        metavar="DATA",
        help="market data to serve: the name of a bundled data set, or the path of your own recording",
    )
    exchange.add_argument(
        "--data-reading",
        default="",
        metavar="CHOICES",
        help="options for reading the market data, as in the setting data_reading",
    )
    add_number(exchange, "--port", 0, "TCP port on which the exchange listens, on loopback; 0 picks a free port")
    add_number(exchange, "--speed X", 1.0, "playback speed of the recorded prices, as a multiple of real time")
    exchange.add_argument(
        "--from",
        dest="row",
        type=int,
        metavar="ROW",
        help="row of the market data at which playback starts; default: the first row that a swarm trades",
    )
    exchange.add_argument(
        "--bar",
        metavar="TIME",
        help="duration of the bar that each row of market data becomes, such as 1s; default: as recorded",
    )
    add_number(exchange, "--copies N", 1, "offer N copies of every instrument for trading, to simulate a larger market")


def _add_account_flags(exchange: argparse.ArgumentParser) -> None:
    exchange.add_argument(
        "--balance",
        action="append",
        default=[],
        metavar="ASSET=AMOUNT",
        help="initial balance of the exchange account, as ASSET=AMOUNT; may be repeated; default: a million of the "
        "quote currency",
    )
    add_number(exchange, "--older-trades N", 0, "number of trades in the account's history before the exchange starts")
    exchange.add_argument(
        "--account", choices=("spot", "margin"), default="spot", help="account type; a margin account may sell short"
    )
    exchange.add_argument(
        "--fees-in",
        choices=("received", "bnb", "quote"),
        default="received",
        help="asset in which commissions are charged",
    )
    add_number(
        exchange,
        "--price-floor FRACTION",
        0.0,
        "refuse a sale whose price or stop trigger is below this fraction of the last price; Binance has 0.8 for "
        "BTCUSDT",
    )
    add_number(
        exchange,
        "--price-range FRACTION",
        0.85,
        "let a sale or a triggered stop expire instead of trading below this fraction of the recent average price, as "
        "Binance does in BTCUSDT; 0 turns this off",
    )
    exchange.add_argument(
        "--ed25519", action="store_true", help="make the exchange's API key an Ed25519 key instead of a shared secret"
    )


def _add_limit_and_fault_flags(exchange: argparse.ArgumentParser) -> None:
    for flag, metavar, default, text in _LIMITS:
        exchange.add_argument(flag, default=default, metavar=metavar, help=text)
    for flag, value, text in _FAULTS:
        metavar = "P" if isinstance(value, float) else "TIME"
        exchange.add_argument(flag, type=type(value), default=value, metavar=metavar, help=f"injected fault: {text}")
    exchange.add_argument(
        "--inject",
        action="append",
        default=[],
        metavar="FAULT",
        help="start with a fault of `tradetui exchange inject`, such as 'clock-behind 2m'; may be repeated",
    )


def _add_actions(exchange: argparse.ArgumentParser) -> None:
    actions = exchange.add_subparsers(dest="action", metavar="ACTION")
    inject = add_command(
        actions,
        "inject",
        "inject a fault into the running local exchange",
        example="tradetui exchange inject --port 9000 halt KO",
    )
    inject.add_argument(
        "fault",
        nargs="+",
        metavar="WORD",
        help="the fault: halt SYMBOL [STATUS], resume SYMBOL, delist SYMBOL, remove SYMBOL, tick SYMBOL SIZE, "
        "lot SYMBOL SIZE, min-value SYMBOL AMOUNT, max-stops SYMBOL COUNT, price SYMBOL PRICE, late SYMBOL TIME, "
        "lag TIME, clock-ahead TIME [OVER], clock-behind TIME [OVER], refuse-streams TIME, throttle TIME, "
        "shutdown [NOTICE], deposit ASSET AMOUNT or withdraw ASSET AMOUNT",
    )
    status = add_command(
        actions,
        "status",
        "show the running local exchange's faults and rate-limit counters",
        example="tradetui exchange status --port 9000",
    )
    status.set_defaults(fault=[])
    for action in (inject, status):
        action.add_argument("--port", type=int, default=argparse.SUPPRESS, help="TCP port of the running exchange")
        add_json_flag(action)
        action.set_defaults(run=_control)


def _control(arguments: argparse.Namespace, console: Console) -> int:
    from core.exchanges.local.control_client import control_request

    if not 0 < arguments.port <= 65_535:
        raise ConfigError("give the port of the running exchange with --port, such as --port 9000")
    try:
        status = control_request(arguments.port, map(_keys_file, (False, True)), " ".join(arguments.fault) or None)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    if arguments.json:
        write_json(arguments.json, status)
    lines = status["faults"] or ["no fault is active"]
    if not arguments.fault:
        lines += [
            f"{row['rateLimitType']:14} {row['count']:,} now, peak {row['peak']:,}, "
            f"limit {row['limit']:,} per {row['intervalNum']} {row['interval'].lower()}"
            + (" (counts only orders without a fill)" if row["rateLimitType"] == "ORDERS" else "")
            for row in status["rateLimits"]
        ]
        refused = ", ".join(f"{count:,} {kind}" for kind, count in status["refused"].items())
        lines.append(f"refused by a rate limit: {refused}; bans: {status['bans']}")
    console.print("\n".join(lines), emoji=False, soft_wrap=True)
    return 0


def _keys_file(ed25519: bool) -> Path:
    return sessions_root().parent / f"exchange-key{'-ed25519' if ed25519 else ''}.json"


def _exchange(arguments: argparse.Namespace, console: Console) -> int:
    import uvloop

    from core.exchanges.local.process import serve

    data = load_exchange_market(arguments)
    with tempfile.TemporaryDirectory(prefix="tradetui-exchange-") as folder:
        try:
            venue = open_exchange(data, arguments, Path(folder))
        except ValueError as error:
            raise ConfigError(str(error)) from None

        def ready(port: int) -> None:
            at = host_port(venue.settings.host, port)
            for what, address in (
                ("REST", f"http://{at}/api/v3"),
                ("orders", f"ws://{at}/ws-api/v3"),
                ("streams", f"ws://{at}/ws and ws://{at}/stream"),
                ("API key", str(venue.settings.keys_file)),
            ):
                console.print(f"{what:8} {address}", soft_wrap=True)
            assert venue.control is not None
            listed = zip(data.spec.symbols, venue.exchange.scale.instruments, strict=False)
            renamed = [f"{name} is listed as {symbol}" for name, symbol in listed if name != symbol]
            captions = (*venue.settings.captions(data.spec.has_depth), *venue.control.captions(), *renamed[:10])
            remark(f"{'; '.join((data.spec.title, *data.remarks, *captions))}; press Ctrl-C to stop")
            venue.control.on_injected = lambda fault: remark(f"injected: {fault}")

        def remark(text: str) -> None:
            remarks(console).print(without_controls(text), style="dim", emoji=False)

        uvloop.run(serve(venue, ready))
    return 0


def load_exchange_market(arguments: argparse.Namespace) -> MarketData:
    """Load the data, with lots that the account can trade. Raises MarketDataError and ConfigError."""
    from core.market.load import load_market

    data = load_market(arguments.data, reading=arguments.data_reading)
    if not arguments.balance:
        return data
    try:
        balances = dict(map(_balance, arguments.balance))
        quote_asset = _scale(data, 1).quote_asset
    except ValueError as error:
        raise ConfigError(str(error)) from None
    cash = max(float(balances.get(quote_asset, 0)), SMALL_CASH)
    lots = _smaller_lots(data, cash)
    return load_market(arguments.data, reading=arguments.data_reading, wanted=Wanted(cash, lots)) if lots else data


def _smaller_lots(data: MarketData, cash: float) -> dict[str, float]:
    """Return every symbol's lot, divided by a power of ten where it is coarse for `cash`; empty if none is."""
    from core.market.units import LOTS_OF_CASH
    from core.model.orders.rules import session_steps

    spec = data.spec
    highest = spec.price(data.events.closes(0, spec.steps_total).max(axis=0)).tolist()
    lots = {}
    is_changed = False
    for at, price in enumerate(highest):
        _, lot = session_steps(spec, at)
        is_coarse = float(lot) * price * COARSE_LOTS > cash
        while is_coarse and float(lot) * price * LOTS_OF_CASH > cash and lot / 10 >= LOT_MIN:
            lot /= 10
            is_changed = True
        lots[spec.symbols[at]] = float(lot)
    return lots if is_changed else {}


def open_exchange(data: MarketData, arguments: argparse.Namespace, folder: Path) -> Venue:
    """Build the exchange from `arguments`, without starting it. Raises ValueError that names an invalid argument."""
    from core.exchanges.local.process import Venue

    scale = _scale(data, arguments.copies)
    settings = _settings(arguments, scale, folder)
    venue = Venue(settings, scale, _tape(data, arguments, settings.injection.clock_ahead_ms))
    assert venue.control is not None
    for fault in arguments.inject:
        venue.control.inject(fault)
    return venue


def _scale(data: MarketData, copies: int) -> MarketScale:
    """Return the market's scale with valid exchange symbols. Copies of BTCUSDT are BTC2USDT, BTC3USDT and so on."""
    from core.exchanges.local.binance.symbols import legal_symbol
    from core.model.scale import MarketScale

    names = [legal_symbol(name) or f"SYMBOL{at}" for at, name in enumerate(data.spec.symbols)]
    most = max(1, SYMBOLS_MAX // len(names))
    if not 1 <= copies <= most:
        raise ValueError(f"--copies {copies}: must be 1 to {most:,}")
    quote = next((each for each in QUOTES if all(name.endswith(each) and name != each for name in names)), "")
    symbols = [
        name if copy == 1 else f"{name.removesuffix(quote)}{copy}{quote}"
        for copy in range(1, copies + 1)
        for name in names
    ]
    spec = data.spec
    sizes = (spec.tick_sizes * copies, spec.lot_sizes * copies)
    return MarketScale.of(symbols, *sizes, quote or "USD", spec.order_lots * copies)


def _tape(data: MarketData, arguments: argparse.Namespace, clock_ahead_ms: int = 0) -> Tape:
    from core.exchanges.local.clock import unix_ms
    from core.exchanges.local.tape import Pace, Tape

    row = data.layout.first_trading_row if arguments.row is None else arguments.row
    last_row = data.spec.steps_total - 1
    if not 0 <= row <= last_row + REPEATED_ROWS_MAX:
        raise ValueError(
            f"--from {row}: the recording has rows 0 to {last_row}, and repeats them up to row "
            f"{last_row + REPEATED_ROWS_MAX}"
        )
    if not 0.001 <= arguments.speed <= 1e6:
        raise ValueError(f"--speed {arguments.speed:g}: must be 0.001 to 1,000,000")
    bar_ms = 0 if arguments.bar is None else length_ms(arguments.bar)
    if arguments.bar is not None and not bar_ms:
        raise ValueError(f"--bar {arguments.bar}: must be a duration above 0, such as 1s")
    # Align the start with a bar boundary, so that each row becomes exactly one kline.
    whole_ms = max(1_000, bar_ms) if arguments.speed == 1 else 1_000
    start_ms = (unix_ms() + clock_ahead_ms) // whole_ms * whole_ms
    return Tape(data, Pace(row, start_ms, bar_ms, arguments.speed), arguments.copies)


def _settings(arguments: argparse.Namespace, scale: MarketScale, folder: Path) -> VenueSettings:
    from core.exchanges.local.control import initial_skew_ms
    from core.exchanges.local.rate_limits import LimitSettings, RateLimit
    from core.exchanges.local.settings import (
        DOCUMENTED_RULES,
        AccountKind,
        Commission,
        ExchangeSettings,
        FeeSchedule,
        Injection,
        VenueSettings,
    )

    if not 0 <= arguments.older_trades <= OLDER_TRADES_MAX:
        raise ValueError(f"--older-trades {arguments.older_trades}: must be 0 to {OLDER_TRADES_MAX:,}")
    for flag, fraction in (("--price-floor", arguments.price_floor), ("--price-range", arguments.price_range)):
        if not 0 <= fraction < 1:
            raise ValueError(f"{flag} {fraction:g}: must be at least 0 and below 1, such as 0.8")
    if not 0 <= arguments.port <= 65_535:
        raise ValueError(f"--port {arguments.port}: must be 0 to 65535")
    balances = dict(_balance(text) for text in arguments.balance) or {scale.quote_asset: Decimal(1_000_000)}
    cash = balances.pop(scale.quote_asset, Decimal(0))
    orders = tuple(RateLimit.parse(each) for each in arguments.orders.split(","))
    return VenueSettings(
        directory=folder,
        keys_file=_keys_file(arguments.ed25519),
        ed25519=arguments.ed25519,
        starting_cash=float(cash),
        port=arguments.port,
        exchange=ExchangeSettings(
            account=AccountKind(arguments.account),
            fees=FeeSchedule(maker_ppm=1_000, taker_ppm=1_000),
            notional_min_quanta=max(1, int(NOTIONAL_MIN / scale.quantum.step)),
            open_orders_max=OPEN_ORDERS_MAX,
            as_documented=True,
            commission=Commission(arguments.fees_in),
            price_band=PRICE_BAND,
            price_floor=arguments.price_floor,
            price_range=arguments.price_range,
            # The folder of the keys outlasts a restart and a new key, as an account does.
            uid_base=zlib.crc32(bytes(_keys_file(arguments.ed25519).parent.resolve())),
        ),
        injection=Injection(
            latency_ms=length_ms(arguments.latency),
            reject_rate=arguments.reject_rate,
            drop_rate=arguments.drop_rate,
            disconnect_rate=arguments.disconnect_rate,
            history_lag_ms=length_ms(arguments.lag),
            clock_ahead_ms=initial_skew_ms(arguments.inject),
            late_rate=arguments.late_rate,
            late_ms=length_ms(arguments.late),
        ),
        connections=replace(
            DOCUMENTED_RULES,
            life_s=length_ms(arguments.cut_after) / 1e3,
            shutdown_every_s=length_ms(arguments.shutdown_every) / 1e3,
        ),
        limits=LimitSettings((RateLimit.parse(arguments.weights),), orders, ban_ms=length_ms(arguments.ban)),
        older_trades=arguments.older_trades,
        credits=tuple((asset, int(amount.scaleb(8))) for asset, amount in balances.items()),
    )


def _balance(text: str) -> tuple[str, Decimal]:
    asset, _, amount = text.partition("=")
    try:
        value = Decimal(amount)
    except InvalidOperation:
        value = Decimal(-1)
    if not re.fullmatch(r"\w+", asset) or not value.is_finite() or value < 0:
        raise ValueError(f"--balance {text}: expected ASSET=AMOUNT, such as USDT=10000 or BTC=0.5")
    return asset, value
