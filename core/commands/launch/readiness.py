"""What speaks against starting a session. The start and `tradetui doctor` share these checks.

A refusal prevents a start, with one exception: positions with stops are safer in a session that can do little else than
in none. Their takeover therefore turns each refusal into a warning. Likewise, a strategy that fails the repeat check
starts only if it takes over positions, and then only reduces them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from core.exchanges.connectors.live_venue import venue_address
from core.market.layout import HISTORY
from core.market.live.budget.names import exchange_at
from core.market.live.exchange_address import parse_address
from core.model.market.spec import Instruments
from core.model.text.masking import mask_url
from core.session.settings import ConfigError, Settings

if TYPE_CHECKING:
    from core.exchanges.connectors.preflight import ExchangeView
    from core.market.live.history_need import HistoryNeed
    from core.market.live.opening import OpenedMarket
    from core.strategy.trial.check import TrialResult


@dataclass(frozen=True, slots=True)
class Readiness:
    """The results of some checks, as messages for the user."""

    refusals: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    remembered: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """`TrialResult.remembered`, for the takeover."""
    unrepeatable: tuple[str, ...] = ()
    """The findings of the repeat check that forbid the session to open positions."""
    needs: Sequence[HistoryNeed] = ()
    """`TrialResult.needs`, for a takeover, which moves the market's start."""

    @staticmethod
    def of_trial(result: TrialResult) -> Readiness:
        return Readiness(
            refusals=result.refusals,
            warnings=result.warnings,
            remembered=result.remembered,
            unrepeatable=tuple(each.text for each in result.findings if each.bars_entries),
            needs=result.needs,
        )

    @property
    def obstacles(self) -> tuple[str, ...]:
        """Every reason to refuse a session that takes nothing over."""
        failed = "the strategy fails the repeat check, so it cannot trade at an exchange"
        return (*self.refusals, *(f"{failed}: {text}" for text in self.unrepeatable))

    def __add__(self, other: Readiness) -> Readiness:
        return Readiness(
            refusals=self.refusals + other.refusals,
            warnings=self.warnings + other.warnings,
            remembered=self.remembered | other.remembered,
            unrepeatable=self.unrepeatable + other.unrepeatable,
            needs=(*self.needs, *other.needs),
        )

    def accept(self, *, has_stops: bool = False, has_positions: bool = False) -> tuple[str, ...]:
        """Return the warnings with which the session starts. Raises ConfigError if it must not start.

        `has_positions` is whether the session takes over a position, and `has_stops` whether one has a stop.
        """
        if (self.refusals and not has_stops) or (self.unrepeatable and not has_positions):
            raise ConfigError("\n".join(self.obstacles))
        waived = [f"starting only because open positions need their stops: {text}" for text in self.refusals]
        reducing = [
            f"this session only reduces the positions that it takes over, because {text}" for text in self.unrepeatable
        ]
        return (*waived, *reducing, *self.warnings)


def market_readiness(settings: Settings, traded: Instruments | OpenedMarket, needs: Sequence[HistoryNeed]) -> Readiness:
    """Check that a live market has the history that the strategies need, and the prices at which the venue trades."""
    if isinstance(traded, Instruments):
        return Readiness()
    from core.market.live.fits.preflight import fit_shortage  # A recording needs none of the live market's code.

    counts = traded.bar_counts
    shortages = dict.fromkeys(need.shortage(counts, settings.step) or fit_shortage(traded, need) for need in needs)
    warnings = (_young_symbols_warning(counts), sandbox_warning(settings))
    return Readiness(tuple(filter(None, shortages)), tuple(filter(None, warnings)))


def _young_symbols_warning(counts: dict[str, int]) -> str:
    seen = min(HISTORY - 1, max(counts.values()))
    young = [f"{symbol} has only {count} bars" for symbol, count in counts.items() if count < seen]
    if not young:
        return ""
    return (
        f"{', '.join(young)}; earlier bars repeat the first price and are False in market.known, so long averages, "
        "default sizes and the value at risk make a young symbol look calmer than it is"
    )


def sandbox_warning(settings: Settings) -> str:
    """Return a warning if orders go to a sandbox that does not supply the live prices; otherwise an empty string."""
    venue = venue_address(settings)
    if venue is None or venue.is_loopback or not venue.sandbox:
        return ""
    sandbox = f"{venue.exchange}-sandbox" if venue.exchange else exchange_at(venue.host, venue.port)
    address = settings.price_address
    if address and parse_address(address).is_secure_link_to(sandbox):
        return ""
    prices = mask_url(address) if address else settings.market.partition(":")[0]
    text = (
        f"orders are priced from {prices}, but go to the sandbox {mask_url(venue.text)}, which has its own order "
        "books: orders and stops may never fill"
    )
    if sandbox.startswith("binance-"):
        text += "; use --market binance:SYMBOLS without --market-address to get the sandbox's prices"
    return text


def account_readiness(view: ExchangeView) -> Readiness:
    """Check that the account and its key may trade the symbols, and that its coins stay in the spot wallet."""
    refusals = []
    if not view.can_trade:
        refusals.append("the exchange reports that this account may not trade; ask the exchange to enable it")
    if view.key_refusal:
        refusals.append(
            f"the exchange refuses a test order with this API key ({view.key_refusal}); allow spot trading for the "
            "key, from this IP address"
        )
    if view.barred:
        refusals.append(
            f"the account lacks the exchange's permission to trade {', '.join(view.barred)}, perhaps because of its "
            "region; choose other symbols"
        )
    if not (saved := _saved_assets(view)):
        return Readiness(tuple(refusals))
    warning = (
        f"the account has {', '.join(saved)} in Simple Earn; switch off Auto-Subscribe at the exchange, because it "
        "moves the swarm's coins and cash out of the spot wallet, beyond the reach of its stops and orders"
    )
    return Readiness(tuple(refusals), (warning,))


def _saved_assets(view: ExchangeView) -> list[str]:
    """Return the traded assets that have a balance in Binance's savings, which it lists as `LDBTC` and so on."""
    assets = dict.fromkeys(asset for rules in view.symbols for asset in (rules.base, rules.quote))
    return [f"{asset} (LD{asset})" for asset in assets if view.holding(f"LD{asset}")]
