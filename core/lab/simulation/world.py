"""What all parts of one simulation share: time, randomness, the network, the exchange, the judge and the trace."""

from __future__ import annotations

import hashlib
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from typing import Final

from core.lab.simulation.exchange import PRICE, SYMBOLS, Exchange, Json
from core.lab.simulation.judge import Judge
from core.lab.simulation.network import Network
from core.lab.simulation.scheduler import Scheduler
from core.lab.simulation.stop_exchange import StopExchange
from core.model.market.spec import Instrument, MarketSpec
from core.session.settings import Settings
from core.session.store import GATEWAY_ID, OPERATOR_ID, gateway_name
from net.identity import Roster, RosterEntry

NODES: Final = (0, 1, 2, 3)
LIMIT_LOTS: Final = 8
"""The initial position limit. Orders are at least half this size, so that one forgotten order can exceed it."""
SPEC: Final = MarketSpec(
    name="simulated",
    title="two instruments at random prices",
    instruments=tuple(Instrument(at, symbol) for at, symbol in enumerate(SYMBOLS)),
    tick_size=1.0,
    lot_size=1.0,
    steps_total=1_000_000,
    step_label="second",
    has_depth=False,
    source="simulation",
    annualisation=1.0,
)
LIVE_SPEC: Final = replace(SPEC, step_label="hour", step_ms=3_600_000)


@dataclass(frozen=True, slots=True)
class Key:
    """Stands in for `net.identity.Identity`. A hash replaces Ed25519 for speed; nobody forges signatures here."""

    id: int

    @property
    def public_key(self) -> bytes:
        return self.id.to_bytes(32, "big")

    def sign(self, data: bytes) -> bytes:
        return hashlib.sha512(self.public_key + data).digest()


def is_signed(public_key: bytes, data: bytes, signature: bytes) -> bool:
    return hashlib.sha512(public_key + data).digest() == signature


@cache
def roster_of(gateways: int) -> Roster:
    members = [(node, f"node-{node}", "node") for node in NODES] + [(OPERATOR_ID, "operator", "operator")]
    members += [(each, gateway_name(each), "gateway") for each in range(GATEWAY_ID, GATEWAY_ID + gateways)]
    return Roster([RosterEntry(*each, Key(each[0]).public_key, ("127.0.0.1", 1 + each[0])) for each in members])


@cache
def settings_of(gateways: int, toggles: str, order_lifetime_s: float) -> Settings:
    """Return the default settings with these changes. Neither the environment nor a file has any effect."""
    return Settings.model_construct(
        gateways=gateways,
        toggles=toggles,
        order_lifetime_s=order_lifetime_s,
        position_notional_max=float(LIMIT_LOTS * PRICE),
        durability="none",
        venue_address="simulated",
        existing_holdings="trade",
    )


def on_live_market(settings: Settings, reconcile_interval_s: float) -> Settings:
    """Return the settings for a spot account with holdings kept aside. The price band denies no order in a dip."""
    changes = {
        "market": "simulated",
        "account": "spot",
        "existing_holdings": "keep",
        "price_band_bps": 3_000,
        "reconcile_interval_s": reconcile_interval_s,
    }
    return settings.model_copy(update=changes)


class World:
    def __init__(self, chance: random.Random, settings: Settings) -> None:
        self.chance, self.settings, self.roster = chance, settings, roster_of(settings.gateways)
        self.spec = LIVE_SPEC if settings.market else SPEC
        self.scheduler = Scheduler()
        self.counts: Counter[str] = Counter()
        self.trace: list[str] = []
        self.root = ""
        """The temporary folder of this run, which is left out of the trace so that a seed repeats exactly."""
        self.noise = random.Random(chance.random())
        """A separate generator for latencies and nonces, so that extra messages do not change a seed's faults."""
        self.market_chance = random.Random(str(self.noise.getstate()[1][:4]))
        """A separate generator for prices, fees and the actions of the account's owner."""
        self.disk_chance = random.Random(str(self.noise.getstate()[1][4:8]))
        """A separate generator for what a crash leaves on the disk."""
        self.network = Network(self.scheduler, self.noise)
        self.judge = Judge(LIMIT_LOTS)
        exchange_type = StopExchange if self.spec.is_live else Exchange
        self.exchange = exchange_type(self.scheduler, chance, self.counts)
        self.on_sent: Callable[[str, Json], None] = lambda method, params: None
        """Called for each order and each cancel as it leaves a gateway."""
        self.on_received: Callable[[Json], None] = lambda message: None
        """Called for each message of the exchange that a gateway reads."""
        self.on_moment: Callable[[str], None] = lambda moment: None
        """Called when a fault would hurt most, with "bar", "decision", "veto", "order", "trade" or "appointment"."""

    def note(self, text: str) -> None:
        text = text.replace(self.root, "") if self.root else text
        self.trace.append(f"{self.scheduler.now_s:8.3f} {self.scheduler.running.name}: {text}")

    def fault(self, kind: str, details: str) -> None:
        self.counts[kind] += 1
        self.note(f"FAULT {kind}: {details}")
