"""The settings of a swarm, from flags, the environment (`TRADETUI_…`) or a TOML file. Bad values are refused by name.

Flags take precedence over the environment, the environment over the file, and the file over the defaults. A session
stores the resulting values in its `session.toml`, so every process of the swarm reads the same ones.
"""

from __future__ import annotations

import codecs
import functools
import json
import logging
import math
import os
import re
import shlex
import tomllib
from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal
from urllib.parse import urlsplit

from pydantic import Field, ValidationError, ValidationInfo, field_validator, model_validator
from pydantic_settings import BaseSettings, SettingsConfigDict

from core.market.choices import EXACT, Wanted, parse_choices, parse_lots
from core.market.shipped import SHIPPED_MARKETS
from core.model.rules import NEWEST_RULES, RULES_OF_OWN_UNITS, check_known
from core.model.toggles import parse_toggles
from core.runtime.disk_trouble import explained
from core.runtime.strategy_source import parse_parameters, strategy_sources
from net.consensus.batch import BatchPolicy
from net.consensus.membership import fast_path_possible
from net.transport.udp import parse_links

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket

ENVIRONMENT_PREFIX = "TRADETUI_"


class ConfigError(ValueError):
    """A setting is wrong; the text names it, its value and what is allowed."""


class Settings(BaseSettings):
    """Every setting of a swarm, with its unit last in its name."""

    model_config = SettingsConfigDict(
        env_prefix=ENVIRONMENT_PREFIX, extra="forbid", frozen=True, use_attribute_docstrings=True, validate_default=True
    )

    nodes: Annotated[int, Field(ge=4, le=10)] = 4
    """Node processes. Byzantine consensus tolerates one faulty node with 4 to 6, two with 7 to 9, three with 10."""
    data: str = "us-stocks"
    """Market data: `us-stocks`, `futures-ticks`, or a file or folder of your own."""
    market: str = ""
    """A live market in place of data: `binance:BTCUSDT,ETHUSDT`, or another exchange with the extra `ccxt`."""
    step: str = "1s"
    """Length of a step of the live market, an interval that its exchange offers: `1s`, `1m`, `1h`."""
    market_address: str = ""
    """Where the live market is asked, if not at its exchange: `http://HOST:PORT` of one that speaks the same."""
    pace: str = "max"
    """Market steps a second: `max`, or a rate such as `1/s` or `20/s`."""
    cycles: Annotated[int, Field(ge=0)] = 0
    """Trade this many cycles, then pause; 0 trades without end."""
    data_reading: str = ""
    """How your own data is read where its files leave it open: `gaps=carry,without=NVDA`; see docs/operations.md."""
    lot_sizes: str = ""
    """What the quantity of an order is a multiple of: `0.001`, or by instrument `BTCUSDT=0.00001,PEPEUSDT=1`; empty: as
    fine as prices and cash need."""
    toggles: str = "baseline"
    """Toggles at the start: `baseline`, `optimised`, or keys such as `b,s,m=raft`."""
    rules: Annotated[int, Field(ge=1, le=0xFFFF)] = NEWEST_RULES
    """Version of the rules that a new session starts with; `tradetui members rules` begins newer ones."""
    durability: Literal["strict", "none"] = "strict"
    """`strict` syncs votes and log entries to disk before they are sent; `none` does not, and every result says so."""
    pattern_count: Annotated[int, Field(ge=1, le=1_000_000)] = 1_000
    """Patterns in the library; a million of 64 steps take 1 GB in each node, and twice that while it starts."""
    patterns: str = ""
    """Pattern library written by `tradetui mine`; empty: evenly spaced windows of the first 40 % of the recording."""
    strategy: str = ""
    """Your own strategy in place of the built-in agents: `my_strategy.py`, or `MODULE:CLASS` of an installed module;
    several with commas between them, or each with a flag of its own."""
    strategy_parameters: str = ""
    """Parameters of your own strategy: `fast=20,slow=60`; `tradetui parameters` changes them while it trades."""
    strategy_time_max_ms: Annotated[float, Field(ge=1, le=600_000)] = 1_000.0
    """Your own strategy says nothing at a step for which it needs longer."""
    window_steps: Annotated[int, Field(ge=8, le=252)] = 64
    """Length of a pattern and of the live window, in market steps."""
    warping_window_fraction: Annotated[float, Field(ge=0, le=1)] = 0.1
    """Sakoe-Chiba band as a fraction of the window."""
    gpu: bool = False
    """Run the batch DTW kernel on a CUDA device where there is one; `tradetui doctor` checks it."""
    headlines: str = "sample"
    """`sample` (headlines written for this project), or the URL or file of an RSS or Atom feed."""
    starting_cash: Annotated[float, Field(gt=0)] = 1_000_000.0
    """Cash at the start, in the quote currency."""
    account: Literal["margin", "spot"] = "margin"
    """A `spot` account sells only what it holds, as in a live market if not set; at another venue as that says."""
    starting_holdings: str = ""
    """What the account holds at the start beside cash, and at which price: `BTCUSDT=0.5@60000,ETHUSDT=2@3000`."""
    batch_max: Annotated[int, Field(ge=1, le=256)] = 256
    """Proposals in one message and round when batching is on."""
    batch_wait_ms: Annotated[float, Field(ge=0, le=1_000)] = 5.0
    """Longest time that a batch waits for more proposals."""
    batch_policy: BatchPolicy = BatchPolicy.ADAPTIVE
    """When a batch is sent, with batching on: `timer`, `adaptive` (as timer, but at once when idle), or `off`."""
    link: str = ""
    """Injected between nodes and gateway: `delay=4ms,jitter=1ms,loss=0.5%`, or by pair `0-1:delay=40ms;1-2:loss=1%`."""
    http_port: Annotated[int, Field(ge=0, le=65_000)] = 0
    """Node k serves plain HTTP on loopback at this port + k, for Prometheus; 0: HTTP/3 only."""
    quic: Literal["aioquic", "qh3"] = "aioquic"
    """What carries the links of nodes and gateway: `aioquic`, or `qh3` (extra `fast`), for less processor time."""
    congestion_control: Literal["reno", "cubic"] = "reno"
    """Congestion control of QUIC; qh3 always uses cubic."""
    orders_in_flight: Annotated[int, Field(ge=1, le=64)] = 8
    """Most orders that wait for the venue at once, with parallel orders on."""
    election_timeout_ms: Annotated[float, Field(ge=50, le=60_000)] = 600.0
    """A leader that is silent for this long is replaced (randomised up to twice as long)."""
    fast_path: bool = False
    """Byzantine decisions in two message delays, with 4 or 5 nodes; limits are then checked after the vote."""
    checkpoint_interval_entries: Annotated[int, Field(ge=0, le=1_000_000)] = 4_096
    """Nodes certify their state and truncate their logs every this many entries; 0: logs grow without end."""
    recording_mb_max: Annotated[int, Field(ge=0, le=1_000_000)] = 500
    """A recording of so many megabytes drops its older half, which takes half as much again meanwhile; 0: no limit."""
    gateway_protocol: Literal["binance", "fix", "ccxt"] = "binance"
    """Protocol between gateway and venue: `binance` (Spot WebSocket API), `fix` (4.4), or `ccxt` (extra `ccxt`)."""
    venue_address: str = ""
    """A venue in place of the session's own: `wss://HOST:PORT/PATH` (binance), `tls://HOST:PORT` (fix), `ws://` and
    `tcp://` without encryption, `EXCHANGE:sandbox` (ccxt). Beyond this machine only a sandbox, with `--live`."""
    venue_keys: str = ""
    """File of mode 0600 with that venue's keys as JSON (api_key, secret); empty: the environment variables
    TRADETUI_VENUE_API_KEY and TRADETUI_VENUE_API_SECRET."""
    fix_sender: Annotated[str, Field(pattern=r"^[!-~]{1,64}$")] = "GATEWAY"
    """Our name in the FIX session (SenderCompID)."""
    fix_target: Annotated[str, Field(pattern=r"^[!-~]{1,64}$")] = "TRADETUI"
    """The venue's name in the FIX session (TargetCompID); the session's own venue takes this one."""
    fix_logon: Literal["signature", "password", "none"] = "signature"
    """What a FIX venue knows us by: `signature` (as tradetui's venue does), `password` (with Username), or `none`."""
    fix_heartbeat_s: Annotated[int, Field(ge=1, le=3_600)] = 1
    """Seconds between heartbeats of the FIX session; many venues want 30."""
    fix_reset: bool = False
    """Begin at message number 1 with each FIX Logon (ResetSeqNumFlag)."""
    fix_questions: str = "orders,trades,positions,securities"
    """What a FIX venue answers about the account, beside the status of one order; leave out what it does not."""
    fix_order_fields: str = ""
    """What every FIX order carries beside its terms, such as `1=ACCOUNT,21=1`."""
    venue_latency_ms: Annotated[float, Field(ge=0, le=10_000)] = 0.0
    """Injected delay of every answer of the venue; shown beside every result."""
    venue_jitter_ms: Annotated[float, Field(ge=0, le=10_000)] = 0.0
    """Injected: up to this much random delay on top; shown beside every result."""
    venue_reject_rate: Annotated[float, Field(ge=0, le=1)] = 0.0
    """Injected: fraction of new orders that the venue rejects; shown beside every result."""
    venue_drop_rate: Annotated[float, Field(ge=0, le=1)] = 0.0
    """Injected: fraction of requests to the venue, or of its answers, that are lost; shown beside every result."""
    venue_disconnect_rate: Annotated[float, Field(ge=0, le=1)] = 0.0
    """Injected: fraction of requests on which the venue drops the connection; shown beside every result."""
    venue_cancel_on_disconnect: bool = False
    """The venue cancels the gateway's open orders when the connection drops."""
    venue_halts: str = ""
    """Market steps during which an instrument is halted: `AAPL:100-120,MSFT:300-310`."""
    venue_spread_bps: Annotated[float, Field(ge=0, le=1_000)] = 2.0
    """Spread of the modelled liquidity, in basis points."""
    venue_depth_notional: Annotated[float, Field(gt=0)] = 250_000.0
    """Depth of each level of the modelled liquidity, in the quote currency."""
    reconcile_interval_s: Annotated[float, Field(ge=0, le=86_400)] = 30.0
    """Seconds between comparisons of journal and venue; 0: only after a reconnect or a change of leader."""
    order_rate_max_s: Annotated[int, Field(ge=1, le=1_000_000)] = 5_000
    """Most orders a second; a node vetoes any beyond, by its own clock."""
    var_budget_fraction: Annotated[float, Field(gt=0, le=10)] = 0.10
    """A node vetoes an order that takes value at risk (one step, 97.5 %) beyond this fraction of equity."""
    daily_loss_fraction_max: Annotated[float, Field(gt=0, le=1)] = 0.25
    """After a loss of this fraction of equity since the start of the UTC day, a node only lets positions be reduced."""
    clock_skew_max_ms: Annotated[float, Field(gt=0, le=60_000)] = 1_000.0
    """A node vetoes proposals whose time differs from its own clock by more than this."""
    kill_after_link_loss_s: Annotated[float, Field(ge=0, le=86_400)] = 30.0
    """Losing the venue for this many seconds triggers the kill switch; 0: trading only pauses."""
    fault_equivocate_node: Annotated[int, Field(ge=-1, le=9)] = -1
    """Injected fault: this node signs two contradictory Byzantine votes once a second; -1: none."""
    fault_overlimit_node: Annotated[int, Field(ge=-1, le=9)] = -1
    """Injected fault: while this node leads, it proposes an order beyond the limits in every decision; -1: none."""
    restart_delay_ms: Annotated[float, Field(ge=0, le=60_000)] = 500.0
    """How long the supervisor waits before it restarts a process that died."""
    on_alert: Annotated[str, Field(exclude=True)] = ""
    """Who is told when the swarm needs a person: a command, run without a shell, which gets the alert as JSON on
    standard input, or the `https://…` to which it is posted; see docs/operations.md."""
    alert_rate_max_minute: Annotated[int, Field(ge=1, le=60)] = 6
    """Most alerts a minute that `on_alert` gets; the rest are counted."""
    keys: Annotated[str, Field(exclude=True)] = ""
    """Keys of your own in the monitor: `inject_fault=F,next_row=down n`; docs/monitor.md has the names."""
    kept_sessions: Annotated[int, Field(ge=0)] = 10
    """Stopped sessions to keep under TRADETUI_HOME; each start removes older ones and names them. 0 keeps all.
    Sessions that traded at an outside venue are never removed this way."""

    @field_validator("toggles")
    @classmethod
    def _toggles_parse(cls, value: str) -> str:
        parse_toggles(value)
        return value

    @model_validator(mode="after")
    def _fast_path_fits(self) -> Settings:
        if self.fast_path and not fast_path_possible(self.nodes):
            raise ValueError(f"fast_path needs 4 or 5 nodes, there are {self.nodes}: turn it off, or change nodes")
        return self

    @model_validator(mode="after")
    def _rules_have_lots(self) -> Settings:
        if self.lot_sizes and self.rules < RULES_OF_OWN_UNITS:
            raise ValueError(f"lot_sizes needs rules {RULES_OF_OWN_UNITS}, the session is to have rules {self.rules}")
        return self

    @field_validator("rules")
    @classmethod
    def _rules_known(cls, value: int) -> int:
        check_known(value)
        return value

    @model_validator(mode="after")
    def _one_market(self) -> Settings:
        if self.market and self.rules < RULES_OF_OWN_UNITS:
            raise ValueError(f"market needs rules {RULES_OF_OWN_UNITS}, the session is to have rules {self.rules}")
        if self.market and self.data != type(self).model_fields["data"].default:
            raise ValueError(f"market = {self.market!r} and data = {self.data!r}: a session trades one of them")
        return self

    @field_validator("market", "step")
    @classmethod
    def _market_parses(cls, value: str, info: ValidationInfo) -> str:
        from core.market.live.live_market import parse_market, parse_step

        if info.field_name == "step":
            parse_step(value)
        elif value:
            parse_market(value)
        return value

    @field_validator("market_address")
    @classmethod
    def _address_is_plain(cls, value: str) -> str:
        if value and not re.fullmatch(r"https?://[^/?#@\s]+/?", value):
            raise ValueError("want http://HOST:PORT or https://HOST")
        return value

    @field_validator("pace")
    @classmethod
    def _pace_parses(cls, value: str) -> str:
        from core.market.pace import parse_pace

        parse_pace(value)
        return value

    @field_validator("data_reading")
    @classmethod
    def _reading_parses(cls, value: str) -> str:
        parse_choices(value)
        return value

    @field_validator("lot_sizes")
    @classmethod
    def _lots_parse(cls, value: str) -> str:
        parse_lots(value)
        return value

    @field_validator("starting_holdings")
    @classmethod
    def _holdings_parse(cls, value: str) -> str:
        parse_holdings(value)
        return value

    @field_validator("data", "patterns", "venue_keys")
    @classmethod
    def _path_absolute(cls, value: str) -> str:
        # every process of the swarm must find the same file, and whoever looks at the session from another folder
        return str(Path(value).expanduser().resolve()) if value and value not in SHIPPED_MARKETS else value

    @field_validator("on_alert")
    @classmethod
    def _alert_target(cls, value: str) -> str:
        return parse_alert_target(value)

    @model_validator(mode="after")
    def _alerts_have_a_sender(self) -> Settings:
        if self.on_alert and not self.recording_mb_max:
            raise ValueError("on_alert needs the recorder, which sends alerts: set recording_mb_max above 0")
        return self

    @field_validator("strategy")
    @classmethod
    def _strategy_is_named(cls, value: str) -> str:
        return ",".join(source.text for source in strategy_sources(value))

    @field_validator("strategy_parameters")
    @classmethod
    def _parameters_parse(cls, value: str) -> str:
        parse_parameters(value)
        return value

    @field_validator("link")
    @classmethod
    def _link_parses(cls, value: str) -> str:
        parse_links(value)
        return value

    @field_validator("fix_questions")
    @classmethod
    def _questions_parse(cls, value: str) -> str:
        from core.protocols.fix_party import parse_questions

        parse_questions(value)
        return value

    @field_validator("fix_order_fields")
    @classmethod
    def _fields_parse(cls, value: str) -> str:
        from core.protocols.fix_party import parse_fields

        parse_fields(value)
        return value

    @field_validator("venue_halts")
    @classmethod
    def _halts_parse(cls, value: str) -> str:
        parse_halts(value)
        return value

    def all_values(self) -> dict[str, Any]:
        """By name, with `on_alert`: others are not shown that (`model_dump`), for a web address is often a secret."""
        return {name: getattr(self, name) for name in type(self).model_fields}

    @property
    def wanted_units(self) -> Wanted:
        """What decides the ticks and lots of a new session."""
        held = sum(amount * price for _, amount, price in parse_holdings(self.starting_holdings))
        return Wanted(self.starting_cash + held, parse_lots(self.lot_sizes), together=self.rules < RULES_OF_OWN_UNITS)

    def open_market(self) -> OpenedMarket:
        """Ask the exchange of `market` for all that a session keeps of it. Raises MarketDataError."""
        from core.market.live.live_market import parse_market
        from core.market.live.opening import open_market

        return open_market(parse_market(self.market), self.market_address, self.step, self.wanted_units)

    @property
    def band_steps(self) -> int:
        """Sakoe-Chiba half width in steps."""
        return max(1, int(self.window_steps * self.warping_window_fraction))

    @property
    def answer_timeout_ms(self) -> float:
        """After this time without an answer from the venue, an order is in doubt, and the gateway asks about it."""
        return 5_000 + 2 * (self.venue_latency_ms + self.venue_jitter_ms)

    @property
    def gateway_drain_s(self) -> float:
        """How long a stopping gateway waits for the venue's answers to orders on the wire, and then to its questions
        about those that got none."""
        return 2 * self.answer_timeout_ms / 1e3

    def captions(self) -> tuple[str, ...]:
        """Settings that must stand beside every result made under them."""
        found = []
        if self.strategy:
            found.append(f"strategy {', '.join(source.name for source in strategy_sources(self.strategy))}")
        if self.market and not self.venue_address:
            found.append("paper orders")
        if self.market_address:
            found.append(f"prices of {self.market_address}")
        if self.venue_address:
            found.append(f"venue {self.venue_address}")
        if self.venue_latency_ms:
            found.append(f"venue latency {self.venue_latency_ms:g} ms (injected)")
        if self.venue_jitter_ms:
            found.append(f"venue jitter {self.venue_jitter_ms:g} ms (injected)")
        if parse_links(self.link):
            found.append(f"links {self.link} (injected)")
        if self.quic != "aioquic":
            found.append(f"links over {self.quic}")
        if self.congestion_control != "reno":
            found.append(f"congestion control {self.congestion_control}")
        if self.batch_policy is not BatchPolicy.ADAPTIVE:
            found.append(f"batch policy {self.batch_policy}")
        for name, rate in (
            ("rejects", self.venue_reject_rate),
            ("drops", self.venue_drop_rate),
            ("cuts", self.venue_disconnect_rate),
        ):
            if rate:
                found.append(f"venue {name} {rate:.1%} (injected)")
        if self.venue_halts:
            found.append(f"trading halts {self.venue_halts} (set)")
        if self.durability != "strict":
            found.append("durability none")
        if self.fast_path:
            found.append("Byzantine fast path")
        if self.headlines == "sample" and not self.strategy:  # only the built-in agents read news
            found.append("sample headlines")
        if self.fault_equivocate_node >= 0:
            found.append(f"fault: node {self.fault_equivocate_node} equivocates")
        if self.fault_overlimit_node >= 0:
            found.append(f"fault: node {self.fault_overlimit_node} proposes beyond the limits")
        if self.pace != "max":
            found.append(f"pace {self.pace}")
        if self.data_reading not in ("", EXACT):
            found.append(f"data read by {self.data_reading}")
        return tuple(found)


def parse_holdings(text: str) -> tuple[tuple[str, float, float], ...]:
    """`BTCUSDT=0.5@60000,ETHUSDT=2@3000` as (symbol, amount, price). Raises ValueError naming the bad part."""
    found = []
    for part in filter(None, text.split(",")):
        symbol, _, held = part.strip().rpartition("=")
        amount, _, price = held.partition("@")
        try:
            numbers = float(amount), float(price)
        except ValueError:
            numbers = 0.0, 0.0
        if not symbol or not all(0 < number < math.inf for number in numbers):
            raise ValueError(f"{part!r} is no holding; want SYMBOL=AMOUNT@PRICE")
        found.append((symbol, *numbers))
    return tuple(found)


def parse_alert_target(text: str) -> str:
    """A web address, or a command whose program is found from any folder. Raises ValueError."""
    text = text.strip()
    if re.match(r"https?:", text):
        parts = urlsplit(text)
        if not parts.hostname or not text.isascii() or re.search(r"[\s\x00-\x20]", text):
            raise ValueError("want a command, or https://HOST/PATH")
        return text
    words = shlex.split(text)
    if any(re.match(r"\d?>|<|\|\|?$|&&$|;$", word) for word in shlex.split(text, posix=False)):
        raise ValueError(f"the command runs without a shell; for one, write: sh -c {shlex.quote(text)}")
    if "/" in "".join(words[:1]):
        words[0] = str(Path(words[0]).expanduser().resolve())
        return shlex.join(words)
    return text


def parse_halts(text: str) -> tuple[tuple[str, int, int], ...]:
    """`AAPL:100-120,MSFT:300-310` as (symbol, first step, last step). Raises ValueError naming the bad part."""
    found = []
    for part in filter(None, text.split(",")):
        symbol, _, steps = part.strip().rpartition(":")
        first, _, last = steps.partition("-")
        if not (symbol and first.isdecimal() and last.isdecimal() and int(first) <= int(last)):
            raise ValueError(f"{part!r} is not a halt; must be SYMBOL:FIRST-LAST in market steps")
        found.append((symbol, int(first), int(last)))
    return tuple(found)


def read_text(path: Path) -> str:
    """A file that a person wrote: UTF-8, or UTF-16 with its byte-order mark, as some editors save it.

    Raises ConfigError that says why it cannot be read, and what to do.
    """
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        raise ConfigError(f"{path} does not exist") from None
    except OSError as error:
        raise ConfigError(explained(error)) from None
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ConfigError(f"{path}, line {line}: this is not UTF-8; save the file as UTF-8 in your editor") from None


def read_toml(path: Path) -> dict[str, Any]:
    """The same, as its values. Raises ConfigError."""
    return _parsed(path, read_text(path))


def _parsed(path: Path, text: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(f"{path} is not valid TOML: {error}") from None


def load_settings(config_file: Path | None = None, **flags: Any) -> Settings:
    """Resolve the settings. `flags` that are None were not given.

    Raises ConfigError naming every bad setting with its value, or the file that cannot be read.
    """
    given = {name: value for name, value in flags.items() if value is not None}
    written = {} if config_file is None else read_toml(config_file)
    environment = {name.upper() for name in os.environ}
    # What is given here comes before the environment, which comes before the file.
    from_file = {k: v for k, v in written.items() if f"{ENVIRONMENT_PREFIX}{k.upper()}" not in environment}
    try:
        settings = Settings(**(from_file | given))
    except ValidationError as error:
        raise ConfigError(explain(error)) from None
    if settings.market and "account" not in settings.model_fields_set:
        return settings.model_copy(update={"account": "spot"})
    return settings


def read_settings(path: Path, *, to_run: bool = True) -> Settings:
    """The settings that a session resolved to, as `write_settings` left them; the environment of today has no say.

    Raises ConfigError naming every bad setting with its value, or the file that cannot be read. Whoever only looks at
    the session (not `to_run`) is warned of what another release wrote, and reads the rest.
    """
    text = read_text(path)
    written = _parsed(path, text)
    if text and not text.endswith("\n"):  # what is left of the last line may be a value of its own: 1 of 1000
        raise ConfigError(f"{path} was cut short; start a new session")
    try:
        if to_run:
            return _stored(written)
        settings, unknown = known_settings(written)
    except ValidationError as error:
        raise ConfigError(explain(error)) from None
    if unknown:
        _warn_once(f"{path}: {unknown}")
    return settings


def _stored(written: Mapping[str, Any]) -> Settings:
    """Values that are given come before the environment's, so all are given. Who names no rules is of release 0.1, and
    who names no reading trades what the first reader made of the data."""
    from net.consensus.certificate import FIRST_RULES  # it brings cryptography, which `--help` does without

    return Settings(**(Settings.model_construct(rules=FIRST_RULES, data_reading=EXACT).all_values() | dict(written)))


def known_settings(written: Mapping[str, Any]) -> tuple[Settings, str]:
    """What this release knows of a session's settings, and in words what it does not: names, and choices of a name.

    Raises ValidationError for other bad values.
    """
    try:
        return _stored(written), ""
    except ValidationError as error:
        unknown = {str(each["loc"][0]) for each in error.errors() if each["type"] in _OF_ANOTHER_RELEASE}
        if not unknown:
            raise
    settings = _stored({name: value for name, value in written.items() if name not in unknown})
    listed = ", ".join(f"{name} = {written[name]!r}" for name in written if name in unknown)
    return settings, f"this release does not know {listed}: left aside"


_OF_ANOTHER_RELEASE: Final = {"extra_forbidden", "literal_error", "enum"}


@functools.cache
def _warn_once(text: str) -> None:
    """On standard error, unless the program that reads the session says otherwise."""
    logging.getLogger("tradetui").warning(text)


def explain(error: ValidationError) -> str:
    """What was wrong with which setting, a line each."""
    lines = []
    for problem in error.errors():
        name = ".".join(str(part) for part in problem["loc"]) or "settings"
        if problem["type"] == "extra_forbidden":
            nearest = get_close_matches(name, Settings.model_fields, 1)
            hint = f"did you mean {nearest[0]}?" if nearest else f"there are {', '.join(Settings.model_fields)}"
            lines.append(f"{name}: there is no such setting; {hint}")
        else:
            lines.append(f"{name} = {problem['input']!r}: {problem['msg'].removeprefix('Value error, ')}")
    return "\n".join(lines)


def write_settings(settings: Settings, path: Path) -> None:
    """Write every setting, with its docstring, as TOML."""
    lines = ["# The settings this session resolved to."]
    for name, field in Settings.model_fields.items():
        value = getattr(settings, name)
        text = json.dumps(value)
        lines += ["", f"# {' '.join((field.description or '').split())}", f"{name} = {text}"]
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
