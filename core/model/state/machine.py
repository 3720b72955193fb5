"""The replicated state machine, which every node derives deterministically from the log.

Two nodes that applied the same entries hold the same state and the same hash. Nothing is looked up outside the entry
and this state. `core.model.state.decisions` applies decisions, and `core.model.state.reports` applies execution
reports.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict, deque
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Final, assert_never

import numpy as np
from numpy.typing import NDArray

from core.model.market.spec import MarketSpec
from core.model.members import GATEWAY_ID
from core.model.proposals import Reason, unpack_proposals
from core.model.records import OrderState
from core.model.rule_history import (
    RULES_OF_DOUBTS,
    RULES_OF_DUE_ENTRIES,
    RULES_OF_FRACTIONS,
    RULES_OF_OWN_UNITS,
    RULES_OF_STOPS,
    RULES_OF_URGENT_EXITS,
)
from core.model.rules import NEWEST_RULES, check_known
from core.model.state.agreed_bars import AgreedBars
from core.model.state.condition import InjectedCondition
from core.model.state.decisions import apply_decisions, apply_exits, apply_withdrawal
from core.model.state.doubts import close_late_entries
from core.model.state.due_order import DueOrder
from core.model.state.due_targets import DueTargets
from core.model.state.entries import (
    DECODED_KEPT,
    Applied,
    DecisionBatch,
    GatewayBatch,
    LateOpinions,
    OpenDecision,
    Payload,
    PayloadError,
    ReportBatch,
    Withdrawal,
    decode,
    report_bytes,
    sum_of,
)
from core.model.state.generations import Candidacy, Generations
from core.model.state.hashing import hash_state
from core.model.state.last_exits import LastExits
from core.model.state.limits import Limits, assess_proposals, limits_in_money, marked
from core.model.state.portfolio import Portfolio, TradingResults
from core.model.state.position_tracks import PositionTracks
from core.model.state.recent_exposure import RecentExposure, exposure_of
from core.model.state.remembered import RememberedValues
from core.model.state.reports import apply_reports
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import (
    CONSENSUS_OF,
    MODE_OF,
    ConditionChange,
    LimitsChange,
    ParametersChange,
    ToggleChange,
    TradingChange,
    TradingState,
)
from core.model.state.stop_reports import count_losses, keep_closing
from core.model.state.stops import StopOrders
from core.model.state.validity import bars_are_valid, decisions_are_valid, exits_are_valid, is_supported
from core.model.state.venue_rules import RulesUpdate, VenueRules
from core.model.stops import Levels, levels_of
from core.model.toggles import Toggles
from net.consensus.certificate import FIRST_RULES
from net.consensus.epoch import MembershipChange, SwitchError, SwitchOrder, check_switch, decode_change, decode_switch
from net.consensus.membership import Membership, MembershipError, byzantine_quorum
from net.consensus.payload_batch import PayloadBatchError, payloads_of
from net.identity import verify_signature
from net.messages import ENDS_EPOCH, Committed, EntryKind, Mode

_IS_WITHIN_BAR: Final = attrgetter("within_bar")
_CHANGES_EXPOSURE: Final = (DecisionBatch, ReportBatch, LimitsChange)


@dataclass(slots=True)
class SwarmState:
    """The replicated state: everything that follows from the log. Each node holds one, and so does the gateway."""

    spec: MarketSpec
    membership: Membership
    """The members and their keys; MEMBERSHIP entries change them."""
    limits: Limits
    portfolio: Portfolio
    toggles: Toggles
    """The toggles in force. Their consensus mode is the running epoch's, and changes with the SWITCH entry."""
    gateway_key: bytes
    """The gateway's 32-byte Ed25519 public key; it signs execution reports."""
    trading_keys: dict[int, bytes] = field(default_factory=dict)
    """Public keys, by roster id, of the operators and the gateway. All may sign a change of the trading state; only
    operators may change limits and toggles."""
    trading: TradingState = TradingState.ACTIVE
    trading_pressed_ns: int = 0
    """Timestamp of the last applied change of the trading state; older changes are ignored."""
    trading_reason: str = ""
    trading_change: TradingChange | None = None
    """The last applied change, with its signature, as proof for processes that do not read the log."""
    resumed_ns: int = 0
    """Timestamp of the last `resume` during active trading, which lifts the daily loss limit."""
    limits_signed_ns: int = 0
    """Timestamp of the last applied change of the limits; older changes are ignored."""
    limits_change: LimitsChange | None = None
    """The last applied change of the limits, with its signature, as proof for processes that do not read the log."""
    toggles_signed_ns: int = 0
    """Timestamp of the last applied change of the toggles; older changes are ignored."""
    parameters: dict[str, float] = field(default_factory=dict)
    """The strategy parameters that the settings or an operator have set. The others keep their defaults."""
    parameters_signed_ns: int = 0
    """Timestamp of the last applied change of the parameters; older changes are ignored."""
    switch_order: SwitchOrder | None = None
    """An operator's pending request to switch the consensus mode. It expires with the epoch that it was signed for."""
    decisions_committed: int = 0
    decisions_denied: int = 0
    orders_closed: dict[OrderState, int] = field(default_factory=dict)
    results: TradingResults = field(default_factory=TradingResults)
    last_report: int = 0
    applied_index: int = 0
    open_decisions: OrderedDict[str, OpenDecision] = field(default_factory=OrderedDict)
    memberships_before: tuple[tuple[int, Membership], ...] = ()
    """Earlier memberships, each with its last epoch, oldest first. Each is kept while orders from then may be open."""
    decided_step: NDArray[np.int64] = field(init=False)
    """The last decided step of each instrument; -1 for none."""
    marks: NDArray[np.int64] = field(init=False)
    """Each instrument's mark price in ticks, taken from its last decision."""
    live_bars: AgreedBars | None = field(init=False)
    """The agreed bars of a live market; None for a recorded market."""
    cycles_decided: int = 0
    """Number of live market steps at which every instrument was decided."""
    recent: RecentExposure = field(init=False)
    """The exposure and the limits after each of the latest entries."""
    chain: bytes = b"\0" * 32
    """SHA-256 hash chain over all applied entries."""
    rules: int = FIRST_RULES
    """The log version by which entries are applied (`core.model.rules`); a MEMBERSHIP entry can raise it."""
    units: bytes = field(init=False)
    """SHA-256 of the instruments' tick and lot sizes, on which every price and quantity in the log depends."""
    assessed: deque[tuple[tuple[object, ...], tuple[list[int], list[bool]]]] = field(
        init=False, repr=False, compare=False, default_factory=lambda: deque(maxlen=DECODED_KEPT)
    )
    """Inputs and results of `assess`, which a leader calls repeatedly. The cache is cleared after each payload."""
    tracks: PositionTracks = field(init=False)
    """The target, stop and price extremes of each position, from the decisions that carry closing prices."""
    generations: Generations = field(init=False)
    """The gateways' keys, the appointed gateway, and the open orders whose outcome is unknown."""
    venue_rules: VenueRules = field(init=False, compare=False)
    """The venue's current tick sizes, lot sizes and minimums, which proposals satisfy."""
    injected: InjectedCondition = field(init=False, default_factory=InjectedCondition)
    due_targets: DueTargets = field(init=False, compare=False, default_factory=DueTargets)
    shortfalls: Shortfalls = field(init=False, compare=False, default_factory=Shortfalls)
    kept_lots: dict[int, int] = field(init=False, compare=False, default_factory=dict)
    """By instrument, the lots that the owner keeps aside (`core.orders.gateway.kept_coins`)."""
    rested_steps: dict[int, int] = field(init=False, compare=False, default_factory=dict)
    """For the instruments of `kept_lots`, the last step in which the venue has accepted a stop order."""
    late_fills: dict[int, int] = field(init=False, compare=False, default_factory=dict)
    """By instrument, the step in whose bar the latest fill happened, if it was booked late."""
    last_exits: LastExits = field(init=False, compare=False, default_factory=dict)
    stops: StopOrders = field(init=False, compare=False, default_factory=StopOrders)
    remembered: RememberedValues = field(init=False, default_factory=RememberedValues)

    def __post_init__(self) -> None:
        self.generations = Generations({GATEWAY_ID: self.gateway_key})
        n, traded = len(self.spec.instruments), self.spec.traded
        each = zip(traded.symbols, traded.tick_sizes, traded.lot_sizes, traded.order_lots, strict=True)
        self.units = hashlib.sha256(repr(list(each)).encode()).digest()
        self.decided_step = np.full(n, -1, np.int64)
        self.marks = np.zeros(n, np.int64)
        self.tracks = PositionTracks(n)
        self.venue_rules = VenueRules(self.spec)
        self.live_bars = AgreedBars(n) if self.spec.is_live else None
        self.recent = RecentExposure(exposure_of(self.portfolio, self.marks, self.limits))

    @property
    def signed_ns(self) -> int:
        """The newest timestamp of any applied signed change. A change with a later timestamp is never ignored as
        old."""
        dates = self.trading_pressed_ns, self.limits_signed_ns, self.toggles_signed_ns, self.parameters_signed_ns
        return max(*dates, self.injected.signed_ns)

    @property
    def cycles_done(self) -> int:
        """Number of cycles in which every instrument was decided. Steps that a live market skipped do not count."""
        return int(min(self.decided_step.tolist())) + 1 if self.live_bars is None else self.cycles_decided

    def is_decided(self, step: int) -> bool:
        """Return whether every instrument is decided up to `step`."""
        return int(min(self.decided_step.tolist())) >= step

    @property
    def may_trade(self) -> bool:
        """Whether the log has the newest version. Until it has, no gateway is appointed, so nothing is decided."""
        return self.rules == NEWEST_RULES

    @property
    def exits_between_bars(self) -> bool:
        return self.live_bars is not None and self.rules >= RULES_OF_URGENT_EXITS

    @property
    def logs_stops(self) -> bool:
        """Whether the state has the stops' distances and the `shortfalls`. Otherwise both are unknown."""
        return self.rules >= RULES_OF_STOPS

    def has_rested(self, at: int) -> bool:
        """Return whether a position beside kept coins has had a stop order at the venue."""
        entry_step = self.tracks.latest.entry_step(at, self.portfolio.positions.item(at))
        return at in self.rested_steps and self.rested_steps[at] >= entry_step

    def is_flat(self, at: int) -> bool:
        """Return whether an instrument has no position, or only the dust of an earlier one."""
        lots = self.portfolio.positions.item(at)
        grids = self.venue_rules.grids
        if not lots or not grids:
            return not lots
        price = self.marks.item(at) or round(self.portfolio.average_price(at))
        return self.tracks.latest.is_remainder(at, lots, price, grids[at])

    def entry_price(self, at: int) -> float:
        """Return the price in ticks from which a position's stop and target are measured; 0.0 without a position."""
        order_lots = self.spec.order_lots[at] if self.rules >= RULES_OF_FRACTIONS else 1
        return self.portfolio.entry_price(at, order_lots)

    def entry_prices(self) -> list[float]:
        if max(self.spec.order_lots) == 1:
            return self.portfolio.average_prices()
        return [self.entry_price(at) for at in range(self.portfolio.instruments)]

    def stop_levels(self, at: int) -> Levels | None:
        """Return a position's levels for the next close, unless the strategy then moves them; None if it `is_flat`."""
        if self.is_flat(at):
            return None
        tracks = self.tracks.latest
        side = 1 if self.portfolio.positions.item(at) > 0 else -1
        entry = self.entry_price(at)
        return levels_of(side, entry, tracks.best_close(at, side) or entry, tracks.distances[at])

    @property
    def has_stops_within_bar(self) -> bool:
        """Whether the strategy asks for such a stop, or a stop order has not ended."""
        return bool(self.stops.orders) or any(map(_IS_WITHIN_BAR, self.tracks.latest.distances))

    def due_exits(self) -> list[DueOrder]:
        """Return the exits that must not wait for the next bar."""
        if not self.exits_between_bars or self.trading is TradingState.HALTED:
            return []
        due = self.due_targets.exits(self.trading_change.closing if self.trading_change else (), self.portfolio)
        found = []
        for each in due:
            if each.lots < self.spec.order_lots[each.instrument]:  # A finished exit can leave this.
                continue
            if each.reason != Reason.TAKE_PROFIT:
                found.append(each)
            elif (levels := self.stop_levels(each.instrument)) is not None and levels.take_profit_ticks:
                found.append(each._replace(level_ticks=levels.take_profit_ticks))
        return found

    def due_orders(self) -> list[DueOrder]:
        """Return the due exits and entries. The entry of a reversal follows its exit."""
        exits = self.due_exits()
        if not self.due_targets.entries:
            return exits
        exiting = {each.instrument for each in exits}
        return exits + sorted(each for each in self.due_targets.entries.due(self) if each.instrument not in exiting)

    def _settle_entries(self) -> None:
        if self.due_targets.entries:
            self.due_targets.entries.settle(self, has_due_exits=bool(self.due_exits()))

    def state_hash(self) -> bytes:
        """Return a 32-byte hash that two nodes share only if they applied the same entries with the same effect.

        The hash covers the operators' keys. They come from each node's own roster, and with different rosters one node
        would apply a change that another refuses.
        """
        return hash_state(self)

    def apply(self, committed: Committed, denied: bool = False) -> Applied:
        """Apply the next log entry. If the entry is `denied`, its only effect is that its decisions count as denied.

        In auto mode, a payload that is critical in the current state and lacks its Byzantine certificate is denied too.
        Raises ValueError if entries come out of order (a bug of the caller, never bad data), and UnknownRulesError for
        an entry that starts an unsupported log version.
        """
        entry = committed.entry
        if entry.index <= self.applied_index:
            raise ValueError(
                f"log entry {entry.index} applied after entry {self.applied_index}; entries must be applied in order"
            )
        self.applied_index = entry.index
        place = entry.index.to_bytes(8, "big") + bytes([entry.kind])
        self.chain = hashlib.sha256(self.chain + place + entry.payload).digest()
        applied = self._apply_entry(committed, denied)
        changed = any(isinstance(part.payload, _CHANGES_EXPOSURE) for _, part in applied.parts)
        self.recent.applied(entry.index, exposure_of(self.portfolio, self.marks, self.limits) if changed else None)
        if changed:
            self.results.marked(self.portfolio.equity(self.marks))
        return applied

    def _apply_entry(self, committed: Committed, denied: bool) -> Applied:
        entry = committed.entry
        if entry.kind in ENDS_EPOCH and denied:
            return Applied(problem="the end of the epoch is not signed by an authorised member")
        if entry.kind in ENDS_EPOCH:
            return self._end_epoch(committed)
        try:
            payloads = payloads_of(entry)
        except PayloadBatchError as error:
            return Applied(problem=str(error))
        parts = []
        for part, each in enumerate(payloads):
            parts.append((each, self._apply_payload(committed, part, each, denied)))
            self.assessed.clear()
        return sum_of(parts)

    def _apply_payload(self, committed: Committed, part: int, content: bytes, denied: bool) -> Applied:
        try:
            payload = decode(content)
        except PayloadError as error:
            return Applied(problem=str(error))
        if not is_supported(payload, self.rules):
            return Applied(problem=f"rules {self.rules} do not support this kind of entry")
        if isinstance(payload, LateOpinions):
            self.due_targets.entries.confirm(payload, len(self.membership.voters))
            return Applied(payload)
        if isinstance(payload, Withdrawal):
            mode = committed.certificate.mode
            return apply_withdrawal(self, payload, mode=mode, epoch=committed.epoch, term=committed.entry.term)
        needs_witness = committed.certificate.mode is Mode.AUTO and committed.witness is None
        witnessed = not denied and not (needs_witness and self._is_critical(payload))
        if not witnessed and not (isinstance(payload, DecisionBatch) and payload.decides_step):
            return Applied(payload, problem="critical entry without its Byzantine certificate")
        match payload:
            case GatewayBatch():
                return apply_exits(self, committed, part, hashlib.sha256(content).digest(), payload)
            case DecisionBatch():
                return apply_decisions(self, committed, part, hashlib.sha256(content).digest(), payload, witnessed)
            case ReportBatch():
                return self._apply_reports(payload)
            case Candidacy():
                open_orders = ((name, each.instrument) for name, each in self.open_decisions.items())
                return Applied(payload, problem=self.generations.appoint(payload, committed.entry.index, open_orders))
            case RulesUpdate():
                return self.apply_venue_rules(payload)
            case ToggleChange():
                return self._apply_toggles(committed, payload)
            case ConditionChange():
                return Applied(payload, problem=self.injected.apply(payload, self.operator_keys))
            case ParametersChange():
                return self._apply_parameters(payload)
            case LimitsChange():
                return self._apply_limits(payload)
            case TradingChange():
                return self._apply_trading(payload)
            case _:
                assert_never(payload)

    def _apply_reports(self, batch: ReportBatch) -> Applied:
        in_doubt = set(self.generations.in_doubt)
        booked = apply_reports(self, batch)
        self.due_targets.booked(booked, self.portfolio)
        if in_doubt and self.exits_between_bars and self.rules >= RULES_OF_DOUBTS:
            close_late_entries(self, [each for each in booked.fills if each.client_order_id in in_doubt])
        if booked.vetoed and self.exits_between_bars and self.rules >= RULES_OF_DUE_ENTRIES:
            self.due_targets.note_forgotten(booked, self.decided_step.tolist())
        if self.stops or booked.transfers:
            count_losses(self, booked)
        if self.stops.fired:
            keep_closing(self, [decision.instrument for decision, _, _ in booked.ended])
        if booked.strays:
            self._reduce_after_stray_fill()
        self._settle_entries()
        return booked

    def is_valid_rules_update(self, update: RulesUpdate) -> bool:
        """Return whether a gateway signed the update, and it covers every instrument."""
        return len(update.instruments) == len(self.spec.instruments) and update.is_signed(self.generations.keys)

    def apply_venue_rules(self, update: RulesUpdate) -> Applied:
        if not self.is_valid_rules_update(update):
            return Applied(update, problem="the venue's rules are not signed by a gateway, or name other instruments")
        # Two successive leaders may commit the same update; that is not an error.
        if self.venue_rules.is_news(update, self.generations.current):
            self.venue_rules.apply(update, self.marks, self.limits.price_band_bps)
            self._settle_entries()
        return Applied(update)

    def _apply_trading(self, change: TradingChange) -> Applied:
        if not self._may_change_trading(change):
            return Applied(change, problem="unauthorised change of the trading state")
        if change.signer in self.generations.keys and change.signer != self.generations.current.gateway:
            return Applied(change, problem="ignored a halt by a gateway that is not the active one")
        if not self.is_new_trading_change(change):
            return Applied(change, problem=f"the change to {change.state} was superseded by a newer trading state")
        if change.closing and self.trading is TradingState.HALTED:
            return Applied(change, problem="flatten does not lift a halt")
        # A `resume` that ends a halt may come from somebody who does not know of missing coins or of the day's loss.
        if change.state is self.trading is TradingState.ACTIVE:
            self.shortfalls.allow_purchases()
            if self.rules >= RULES_OF_DUE_ENTRIES:
                self.resumed_ns = change.pressed_ns
        self.trading, self.trading_pressed_ns = change.state, change.pressed_ns
        self.trading_reason, self.trading_change = change.reason, change
        self._settle_entries()
        return Applied(change)

    def is_new_trading_change(self, change: TradingChange) -> bool:
        """Return whether `change` supersedes the trading state. A gateway never replaces a halt or a `flatten`."""
        if not change.is_automatic_reduce:
            return change.pressed_ns > self.trading_pressed_ns
        last = self.trading_change
        is_unrestricted = last is None or last.state is TradingState.ACTIVE
        return is_unrestricted and change.pressed_ns == self.trading_pressed_ns

    def _reduce_after_stray_fill(self) -> None:
        """Switch entries off, because the positions lack the fill and the strategy would buy it again."""
        if self.rules >= RULES_OF_STOPS and self.trading is TradingState.ACTIVE:
            self.trading = TradingState.REDUCING
            self.trading_reason = "a fill matches no decision"

    def limits_in_money(self) -> dict[str, float]:
        return limits_in_money(self.limits, self.spec.quantum)

    def _apply_limits(self, change: LimitsChange) -> Applied:
        if not self.may_change(change):
            return Applied(change, problem="unauthorised change of the limits")
        if change.signed_ns <= self.limits_signed_ns:
            return Applied(change, problem="superseded by a newer change of the limits")
        self.limits, self.limits_signed_ns, self.limits_change = change.limits, change.signed_ns, change
        self._settle_entries()
        return Applied(change)

    def _apply_parameters(self, change: ParametersChange) -> Applied:
        if self.rules < RULES_OF_OWN_UNITS:  # release 0.1 cannot read this payload
            return Applied(problem=f"rules {self.rules} do not support strategy parameters")
        if not self.may_change(change):
            return Applied(change, problem="unauthorised change of parameters")
        if change.signed_ns <= self.parameters_signed_ns:
            return Applied(change, problem="superseded by a newer change of parameters")
        self.parameters = self.parameters | dict(change.values)
        self.parameters_signed_ns = change.signed_ns
        return Applied(change)

    def _apply_toggles(self, committed: Committed, change: ToggleChange) -> Applied:
        if not self.may_change(change):
            return Applied(change, problem="unauthorised change of the toggles")
        if change.signed_ns <= self.toggles_signed_ns:
            return Applied(change, problem="superseded by a toggle change with a newer timestamp")
        running = self.toggles.consensus
        order = None
        if change.toggles.consensus is not running:
            order = change.switch
            try:
                if order is None:
                    raise SwitchError(
                        "the change of consensus mode includes no signed switch order (an operator's request to switch)"
                    )
                voters = len(self.membership.voters)
                check_switch(order, committed.certificate.context, MODE_OF[running], voters, self.operator_keys)
            except SwitchError as error:
                return Applied(change, problem=f"consensus stays {running}: {error}", stale=True)
        self.toggles, self.switch_order = replace(change.toggles, consensus=running), order
        self.toggles_signed_ns = change.signed_ns
        return Applied(change)

    @property
    def operator_keys(self) -> dict[int, bytes]:
        return {signer: key for signer, key in self.trading_keys.items() if key != self.gateway_key}

    @property
    def trading_signers(self) -> dict[int, bytes]:
        """The public key, by roster id, of everyone who may sign a change of the trading state."""
        return self.generations.keys | self.trading_keys

    def may_change(self, change: LimitsChange | ToggleChange | ParametersChange | ConditionChange) -> bool:
        """Return whether an operator signed the change. A gateway's signature is not enough."""
        return change.is_signed(self.operator_keys)

    def _may_change_trading(self, change: TradingChange) -> bool:
        """Return whether the change is authorised: operators may set any state, a gateway may only restrict it."""
        signers = self.trading_signers
        by_gateway = signers.get(change.signer) in self.generations.keys.values()
        may_reduce = self.rules >= RULES_OF_STOPS and change.is_automatic_reduce and not change.closing
        is_allowed = not by_gateway or may_reduce or change.state is TradingState.HALTED
        return is_allowed and change.is_signed(signers)

    def _end_epoch(self, committed: Committed) -> Applied:
        """Apply an entry that starts a new epoch with another consensus mode, membership or log version."""
        entry = committed.entry
        try:
            if entry.kind is EntryKind.SWITCH:
                order, _ = decode_switch(entry.payload)
                self.toggles = replace(self.toggles, consensus=CONSENSUS_OF[order.mode])
            else:
                change = decode_change(entry.payload)
                if isinstance(change, MembershipChange):
                    self.memberships_before = (*self.memberships_still_needed(), (committed.epoch, self.membership))
                    self.membership = change.membership
                    self.follow_roster()
                self.rules = change.rules or self.rules
        except (SwitchError, MembershipError) as error:
            return Applied(problem=str(error))
        check_known(self.rules)
        self.switch_order = None
        return Applied()

    def follow_roster(self) -> None:
        """Update the operators' and gateways' public keys from the membership's roster, if it has one."""
        if (roster := self.membership.roster) is not None:
            self.trading_keys, self.generations.keys = dict(roster.operators), dict(roster.gateways)

    def memberships_still_needed(self) -> tuple[tuple[int, Membership], ...]:
        """Return the past memberships that may be needed to verify the certificates of open decisions.
        The result is the same on every node."""
        oldest = min((each.committed.epoch for each in self.open_decisions.values()), default=None)
        if oldest is None:
            return ()
        return tuple((until, members) for until, members in self.memberships_before if until >= oldest)

    def members_of(self, epoch: int) -> Membership:
        """Return the membership of `epoch`, which must be the current epoch or that of an open decision."""
        return next((members for until, members in self.memberships_before if epoch <= until), self.membership)

    def judge_limits(self, proposals: NDArray[np.void], bars: NDArray[np.void] | None = None) -> tuple[int, bytes]:
        """Check proposals against the limits. Return `judged_index` and `limit_vetoes` for their `DecisionBatch`."""
        vetoes = bytes(self.assess(proposals, bars)[0])
        return self.applied_index, vetoes if any(vetoes) else b""

    def value_is_valid(self, value: Payload, members: Membership, signatures: bool) -> bool:
        """Return whether a payload names known instruments and has the opinions of a quorum of `members`.

        With `signatures` (Byzantine mode), the signatures of opinions and reports are verified too. Limits are not
        checked.
        """
        if not is_supported(value, self.rules):
            return False
        if isinstance(value, GatewayBatch):
            return exits_are_valid(value, self.spec, self.generations.keys)
        if isinstance(value, DecisionBatch):
            return decisions_are_valid(value, self.spec, self.rules, members, signatures)
        if isinstance(value, Candidacy):
            return value.is_signed(self.generations.keys)
        if isinstance(value, RulesUpdate):
            return self.is_valid_rules_update(value)
        if isinstance(value, ReportBatch) and signatures:
            key, signed = self.generations.keys.get(value.gateway), report_bytes(value.reports, value.generation)
            return key is not None and verify_signature(key, signed, value.signature)
        if isinstance(value, LimitsChange | ToggleChange | ParametersChange | ConditionChange):
            return self.may_change(value)
        return self._may_change_trading(value) if isinstance(value, TradingChange) else True

    def payload_is_critical(self, payload: bytes) -> bool:
        """Return whether a payload needs Byzantine consensus in auto mode, given the current state.

        Decisions do if any of them is critical (`core.model.state.limits.assess_rows`). Execution reports, late
        opinions and withdrawals never do. Every other kind, such as an operator's change, always does.
        """
        try:
            return self._is_critical(decode(payload))
        except PayloadError:
            return False

    def _is_critical(self, value: Payload) -> bool:
        if isinstance(value, DecisionBatch) and value.decides_step:
            instruments = unpack_proposals(value.proposals).instruments
            known = bool(instruments) and max(instruments) < len(self.spec.instruments)
            known = known and bars_are_valid(value, self.spec, self.rules)
            return known and any(self.assess(value.proposals, value.bars)[1])
        return not isinstance(value, (ReportBatch, LateOpinions, Withdrawal))

    def assess(self, proposals: NDArray[np.void], bars: NDArray[np.void] | None) -> tuple[list[int], list[bool]]:
        """Return each proposal's `Veto` code and whether it is critical, at the prices that the batch would set.
        The result is cached; do not modify it."""
        portfolio = self.portfolio
        arrays = proposals, self.marks, portfolio.positions, portfolio.reserved_buy, portfolio.reserved_sell
        inputs = *map(np.ndarray.tobytes, arrays), None if bars is None else bars.tobytes(), self.limits
        for known, found in self.assessed:
            if known == inputs:
                return found
        found = assess_proposals(proposals, portfolio, marked(self.marks, proposals, bars), self.limits)
        self.assessed.append((inputs, found))
        return found

    def critical_rows(self, proposals: NDArray[np.void], bars: NDArray[np.void] | None = None) -> NDArray[np.bool_]:
        """Return whether each proposal needs Byzantine consensus in auto mode. For `bars`, see `DecisionBatch`."""
        return np.array(self.assess(proposals, bars)[1], np.bool_)

    @property
    def opinion_quorum(self) -> int:
        """Number of opinions that a proposal needs, including the proposer's own."""
        return byzantine_quorum(len(self.membership.voters))
