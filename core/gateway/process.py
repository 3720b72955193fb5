"""The gateway process: receives decisions over QUIC, sends orders to the venue, and returns signed reports."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable

import numpy as np

from core.gateway.adapters.factory import make_connector
from core.gateway.gateway import Gateway
from core.gateway.guard import OrderGuard
from core.gateway.in_force import GatewayMembers, LimitsGate, TradingGate
from core.gateway.journal import JOURNAL_NAME
from core.gateway.kill_switch import KillSwitch
from core.gateway.live_quotes import LiveQuotes
from core.gateway.monitors import Ladders, MonitorFeed
from core.gateway.order_desk import OrderDesk
from core.gateway.order_history import OrderHistories
from core.gateway.order_trace import OrderTrace, TraceAnswers, VenueTimes
from core.gateway.reconcile import Difference
from core.gateway.settings import GatewaySettings
from core.market.live.books import LiveBooks
from core.market.live.opening import source_for, source_of
from core.market.live.pause import Pause
from core.model.market_time import step_time_ns
from core.model.messages import Control, OrderKind, Telemetry, application, unpack
from core.model.orders import TRANSFER
from core.model.records import Severity, VenueState
from core.model.scale import scale_of
from core.model.toggles import parse_toggles
from core.protocols.credentials import load_credentials
from core.runtime.endpoints import listen_address, refusal, transport_settings
from core.runtime.push_schedule import LAST_WORD_S
from core.runtime.session import GATEWAY_ID, OPERATOR_ID, Session
from core.runtime.session_market import live_market, market_data
from core.runtime.settings import Settings
from core.state.entries import REPORT_DTYPE, REPORT_LAYOUT, REPORT_STATES, report_bytes
from core.state.signed_changes import MODE_OF
from core.state.snapshot import genesis_state
from net.consensus.certificate import FIRST_RULES
from net.consensus.membership import MembershipError
from net.consensus.payload_batch import PAYLOADS_MAX
from net.consensus.replica.warrant import Warrants
from net.identity import Identity
from net.messages import Application, Channel, Committed, Message, Mode
from net.transport.endpoint import Endpoint
from net.transport.loopback import host_port, loopback
from net.transport.settings import PeerEvent, PeerEventKind, is_refusal

REPORTS_MAX = 3_000
"""Reports of one answer. While it trades a leader asks once a cycle, and an order has two: with fewer of them it would
fall ever further behind the orders of 2,000 instruments."""


class GatewayProcess:
    """Translates between the swarm's messages and `Gateway`."""

    def __init__(self, session: Session, listen: str | None = None) -> None:
        settings = session.settings(to_run=True)
        roster = session.roster()
        entry = roster.get(GATEWAY_ID)
        assert entry is not None
        data = market_data(session, settings)
        scale = scale_of(data.spec)
        self._identity = Identity.load_or_create(session.key_file("gateway"), GATEWAY_ID)
        state = genesis_state(settings, data.spec, roster)
        first_mode = MODE_OF[parse_toggles(settings.toggles).consensus]
        members_file = session.folder("gateway") / "members"
        operators = {each.id: each.public_key for each in roster.of_role("operator")}
        warrants = Warrants(operators, fast_path=settings.fast_path)
        self._members = GatewayMembers(state.membership, first_mode, members_file, settings.rules, warrants)
        limits = LimitsGate(operators, state.limits, session.folder("gateway") / "limits")
        members = self._members
        self._guard = OrderGuard(members.membership, members.modes, limits.limits, state.portfolio, members.rules)
        self._endpoint = Endpoint(
            self._identity,
            roster,
            listen_address(entry, listen),
            transport_settings(settings),
            self._on_message,
            self._on_peer,
            tickets=session.folder("gateway") / "tickets",
        )
        self._feed = MonitorFeed(self._endpoint, data.spec, lambda step: step_time_ns(data, step))
        chosen = GatewaySettings(
            session.folder("gateway"),
            synchronous="FULL" if settings.durability == "strict" else "NORMAL",
            in_flight_max=settings.orders_in_flight,
            answer_timeout_ms=settings.answer_timeout_ms,
            reconcile_interval_s=settings.reconcile_interval_s,
            # Another's venue is asked less often: it counts, and is further away.
            backoff_max_ms=10_000.0 if settings.venue_address else 1_000.0,
            heartbeat_ms=5_000.0 if settings.venue_address else 1_000.0,
        )
        connector = make_connector(session, settings, scale, chosen)
        trace = OrderTrace()
        self._gateway: Gateway[Committed] = Gateway(
            chosen,
            scale,
            connector,
            verify=lambda committed, payload: self._guard.verify(committed),
            on_report=lambda report: self._desk.reported(report),
            on_venue_state=self._on_venue_state,
            on_difference=self._on_difference,
            on_error=lambda text: self._feed.event(Severity.ERROR, text),
            on_answer=trace.answered,
        )
        self._quotes = self._live_quotes(session, settings, limits) if settings.market else None
        replays = connector.replays and self._quotes is None
        self._desk = OrderDesk(self._gateway, self._guard, self._feed, self._endpoint, replays, trace, self._quotes)
        venue = VenueTimes(session.venue_rest_port_file, lambda: load_credentials(session.venue_keys_file))
        self._traces = TraceAnswers(self._endpoint, trace, venue if connector.replays else None)
        self._ladders = Ladders(self._endpoint, connector, scale, self._gateway.open_orders)
        journal_file = session.folder("gateway") / JOURNAL_NAME
        self._histories = OrderHistories(self._endpoint, data.spec, self._gateway.order, trace, journal_file)
        self._switch = KillSwitch(
            TradingGate(state.trading_keys, GATEWAY_ID, session.folder("gateway") / "trading"),
            limits,
            self._gateway,
            self._guard,
            self._feed,
            self._endpoint,
            sign=self._identity.sign,
            nodes=lambda: self._members.membership.nodes,
            voters=lambda: self._members.membership.voters,
            link_loss_s=settings.kill_after_link_loss_s,
        )
        self._drain_s = settings.gateway_drain_s
        self._following: asyncio.Task[None] | None = None

    def _live_quotes(self, session: Session, settings: Settings, limits: LimitsGate) -> LiveQuotes:
        """Create the quote check for the session's own venue, or for the exchange that receives the orders."""
        market = live_market(session)

        def own_venue() -> str:
            return f"http://{host_port(loopback(), session.venue_port_file.read_text(encoding='utf-8'))}"

        if settings.venue_address:
            source = source_for(market, Pause(session.pause_file))
        else:
            source = source_of("binance", own_venue, market.traded)
        count = len(market.traded.symbols)
        books = LiveBooks(source, count, 1, market.step_ms, lambda text: self._feed.event(Severity.WARNING, text))
        return LiveQuotes(
            market, books, lambda: limits.limits, source.clock.now_ms, lambda text: self._switch.pull(text)
        )

    async def start(self) -> None:
        """Read the journal into the books, bind, and connect to the venue in the background."""
        sequence = 0
        while reports := self._gateway.reports_since(sequence):
            for report in reports:
                order = self._gateway.order(report.client_order_id)
                self._guard.reported(report, 0 if order is None else order.request.step)
                if order is not None:
                    self._feed.restored(order)
            sequence = reports[-1].sequence
        for instrument, index, step in self._gateway.decided_steps():
            # Which payload of the entry it was is not journalled: what stands in the same entry is not held against it.
            self._guard.decided.take(instrument, (index, PAYLOADS_MAX), step)
        self._switch.obey()
        await self._endpoint.start()
        self._feed.start()
        if self._quotes is not None:
            self._following = asyncio.create_task(self._quotes.books.follow())
        await self._gateway.start(wait=False)

    async def close(self) -> None:
        self._switch.close()
        if self._following is not None:
            self._following.cancel()
            await asyncio.gather(self._following, return_exceptions=True)
        for order in await self._gateway.drain(self._drain_s):
            text = f"order {order.request.client_order_id} is {order.state}: the venue did not answer in time"
            print(f"{text}; it will be queried at the next start", file=sys.stderr)
        await self._feed.close()
        await self._ladders.close()
        await self._traces.close()
        await self._histories.close()
        await self._gateway.stop()
        await self._endpoint.delivered(LAST_WORD_S)
        await self._endpoint.close()

    def _on_peer(self, event: PeerEvent) -> None:
        peer = event.peer
        if peer is None or event.kind is PeerEventKind.REFUSED:
            if is_refusal(event):
                self._feed.event(Severity.WARNING, refusal(event, self._endpoint.roster))
        elif event.kind is PeerEventKind.CONNECTED and peer < GATEWAY_ID:
            self._tell_venue(peer)
        elif event.kind is PeerEventKind.DISCONNECTED and peer >= OPERATOR_ID:
            self._feed.unsubscribe(peer)

    def _tell_venue(self, node: int) -> None:
        body = {"state": self._gateway.state.value}
        self._endpoint.send(node, application(Channel.ORDER, OrderKind.VENUE, body))

    def _on_message(self, sender: int, message: Message) -> None:
        if not isinstance(message, Application):
            return
        try:
            self._dispatch(sender, message)
        except Exception as error:
            # Whatever a sender gets wrong, or the journal: it is shown, and everybody else is served on.
            text = f"message {message.channel.name.lower()} {message.kind} of {sender} failed: {error!r}"
            self._feed.event(Severity.ERROR, text)

    def _dispatch(self, sender: int, message: Application) -> None:
        if message.channel is Channel.TELEMETRY and message.kind == Telemetry.SUBSCRIBE and sender >= OPERATOR_ID:
            wanted = unpack(message.body)
            self._feed.subscribe(sender, int(wanted["events_after_ns"]), float(wanted["interval_s"]))
        elif message.channel is Channel.CONTROL and message.kind == Control.TRADING and sender >= OPERATOR_ID:
            self._switch.on_operator(sender, message)
        elif message.channel is Channel.CONTROL and message.kind == Control.LADDER and sender >= OPERATOR_ID:
            self._ladders.answer(sender, message)
        elif message.channel is Channel.CONTROL and message.kind == Control.TRACE and sender >= OPERATOR_ID:
            self._traces.answer(sender, message)
        elif message.channel is Channel.CONTROL and message.kind == Control.ORDER and sender >= OPERATOR_ID:
            self._histories.answer(sender, message)
        elif message.channel is Channel.ORDER and (
            sender in self._members.membership.nodes or message.kind == OrderKind.MEMBERS
        ):
            self._on_order(sender, message)

    def _on_order(self, sender: int, message: Application) -> None:
        values = unpack(message.body)
        if message.kind == OrderKind.EXECUTE:
            self._desk.execute(sender, values, message.step)
            self._switch.remind(sender)
        elif message.kind == OrderKind.PREPARE:
            self._desk.prepare(sender, values)
        elif message.kind == OrderKind.REPORTS_SINCE:
            self._answer_reports(sender, int(values["sequence"]))
        elif message.kind == OrderKind.TRADING:
            if "applied" in values:
                self._switch.on_applied(sender, bytes(values["applied"]))
            else:
                self._switch.on_committed(sender, bytes(values["proof"]))
        elif message.kind == OrderKind.MEMBERS:
            rules = int(values.get("rules", FIRST_RULES))
            self._members.take_warrant(sender, bytes(values.get("warrant", b"")))
            self._on_members(sender, int(values["epoch"]), Mode(values["mode"]), bytes(values["membership"]), rules)

    def _on_members(self, sender: int, epoch: int, mode: Mode, membership: bytes, rules: int) -> None:
        try:
            if not self._members.heard(sender, epoch, mode, membership, rules):
                return
        except (MembershipError, OSError) as error:
            self._feed.event(Severity.WARNING, f"node {sender} reported a membership that cannot be stored: {error}")
            return
        self._guard.set_members(self._members.membership, self._members.modes, self._members.rules)
        self._desk.epoch_known()
        voters = ", ".join(map(str, self._members.membership.voters))
        self._feed.event(
            Severity.INFO,
            f"the gateway accepts signatures of nodes {voters} from epoch {epoch} on (mode "
            f"{mode.name.lower()}, rules {rules})",
        )

    def _answer_reports(self, sender: int, sequence: int) -> None:
        reports = self._gateway.reports_since(sequence, REPORTS_MAX)
        rows = np.zeros(len(reports), REPORT_DTYPE)
        for at, report in enumerate(reports):
            rows[at] = (
                report.sequence,
                report.instrument if report.client_order_id == TRANSFER else report.trade_id,
                report.last_quantity,
                report.last_price_ticks,
                report.fee_quanta,
                report.client_order_id.encode(),
                REPORT_STATES.index(report.state),
            )
        signature = self._identity.sign(report_bytes(rows)) if len(reports) else b""
        layout = REPORT_LAYOUT if len(reports) else 0
        self._endpoint.send(
            sender, Application(Channel.ORDER, OrderKind.REPORTS, 0, 0, layout, rows.tobytes(), signature)
        )

    def _on_venue_state(self, state: VenueState, reason: str) -> None:
        severity = Severity.WARNING if state is VenueState.DOWN else Severity.INFO
        self._feed.event(severity, f"venue is {state.value}{': ' if reason else ''}{reason}")
        self._feed.venue = state
        self._switch.watch_link(state)
        if state is not VenueState.CONNECTED:
            self._desk.forget_step()
        for node in self._members.membership.nodes:
            self._tell_venue(node)

    def _on_difference(self, difference: Difference) -> None:
        self._feed.event(Severity.WARNING, f"reconciliation: {difference}")


async def run_gateway_process(
    session: Session, stopping: asyncio.Event, ready: Callable[[], None], listen: str | None = None
) -> None:
    """The body of process `gateway`: run until `stopping` is set."""
    body = GatewayProcess(session, listen)
    await body.start()
    ready()
    await stopping.wait()
    await body.close()
