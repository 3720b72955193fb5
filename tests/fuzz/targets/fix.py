"""FIX from bytes to the gateway's records: parser, session, field rules and connector.

The first byte selects a scenario. Except in the parser's own, each line is then one message with `|` between its
fields. Header, length and checksum are added here, or hardly any mutation would get past the checksum.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock

from core.exchanges.connectors.connector import Answer, ConnectorError, Refusal, VenueUpdate
from core.exchanges.connectors.fix import connector as fix
from core.exchanges.connectors.fix.messages import FixMessages
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.protocols.fix import rules as fix_rules
from core.exchanges.protocols.fix.connection import FixConnection
from core.exchanges.protocols.fix.message import FixError, FixMessage, FixParser, encode, timestamp
from core.exchanges.protocols.fix.party import SENDER
from core.exchanges.protocols.fix.session import COMP_ID, FixSession, SessionIdentity
from core.exchanges.protocols.fix.store import MessageStore
from core.session.credentials import Credentials
from tests.fuzz.doubles import ORDER, SCALE, Gateway, Transport, assert_storable, run, settle
from tests.fuzz.mutations import ODD_TEXTS

_PARSER, _ACCEPTOR, _PLACE, _CANCEL, _QUERY, _OPEN, _BALANCES, _MARKET, _ADVANCE = range(9)
_SENT = "20260101-10:00:00.000"
_LOGON = "35=A|98=0|108=30"
_REPORT = f"35=8|11=tt-a|37=7|17=e1|55=BTCUSDT|54=1|38=0.005|60={_SENT}"
_FILL = "32=0.005|31=100.00|12=0.01|13=3|527=9"
_TAGS = (7, 11, 16, 34, 36, 39, 41, 43, 45, 49, 52, 58, 95, 96, 103, 108, 112, 115, 122, 123, 141, 150, 373, 453)
_VALUES = (*ODD_TEXTS, *"123456789ACFIYj", "--1 no", f"{_SENT}e999", "99991231-23:59:59", "00010101-00:00:00")


def seeds() -> list[bytes]:
    new_order = FixMessages(SCALE).new_order(ORDER, _SENT)
    order = "35=D|" + "|".join(f"{tag}={value}" for tag, value in new_order)
    raw = encode("A", 1, "A", "B", [(95, 3), (96, "a\x01b")], _SENT) + encode("D", 2, "A", "B", new_order, _SENT)
    scripts = [
        (_ACCEPTOR, f"{_LOGON}\n{order}\n35=1|112=x\n35=2|7=1|16=0\n35=4|123=Y|36=6\n35=5|58=bye"),
        (_ACCEPTOR, f"{_LOGON}|141=Y\n35=0|34=3\n{order.replace('|', f'|34=2|43=Y|122={_SENT}|', 1)}"),
        (_PLACE, f"{_REPORT}|150=0|39=0|14=0\n{_REPORT}|150=F|39=2|14=0.005|{_FILL}"),
        (_PLACE, f"{_REPORT}|150=0|39=3|14=0|151=0"),
        (_PLACE, f"{_REPORT}|150=8|39=8|14=0|58=-2010 no money"),
        (_PLACE, "35=3|45=2|373=5|58=-1 bad value"),
        (_CANCEL, f"{_REPORT.replace('tt-a', 'c-1')}|41=tt-a|150=4|39=4|14=0"),
        (_CANCEL, "35=9|11=c-1|41=tt-a|58=-2011 unknown order"),
        (_QUERY, f"{_REPORT}|790=1|150=I|39=2|14=0.005|6=100\n35=AE|568=2|912=Y|55=BTCUSDT|54=1|60={_SENT}|{_FILL}"),
        (_OPEN, f"{_REPORT}|584=1|150=I|39=0|14=0|912=Y"),
        (_BALANCES, "35=AP|710=1|727=2|707=CASH|708=10.5\n35=AP|710=1|727=2|55=BTCUSDT|704=1|705=0"),
        (_MARKET, "35=y|320=1|55=BTCUSDT|969=0.01|25039=0.001"),
        (_ADVANCE, "35=UAE|568=1|5001=4"),
    ]
    return [bytes([_PARSER]) + raw, *(bytes([kind]) + script.encode() for kind, script in scripts)]


def mutate(data: bytes, random: Random) -> bytes:
    separator = b"\x01" if data[:1] == bytes([_PARSER]) else b"|"
    fields = data[1:].split(separator)
    at, value = random.randrange(len(fields)), random.choice(_VALUES).encode("latin-1", "replace")
    if random.random() < 0.3:
        fields.insert(at + 1, b"%d=%b" % (random.choice(_TAGS), value))
    else:
        _, newline, following = fields[at].partition(b"\n")
        fields[at] = fields[at].partition(b"=")[0] + b"=" + value + newline + following
    return data[:1] + separator.join(fields)


def check(data: bytes) -> bool:
    kind, body = sum(data[:1]) % 9, data[1:]
    if kind == _PARSER:
        whole = _parsed([body])
        split = _parsed([body[at : at + 7] for at in range(0, len(body), 7)])
        assert whole is None or split is None or whole == split
        assert all(value in body for message in whole or () for _, value in message.pairs)
        return bool(whole)
    lines = body.split(b"\n")
    return run(_accept(lines) if kind == _ACCEPTOR else _initiate(kind, lines))


def _parsed(reads: list[bytes]) -> list[FixMessage] | None:
    parser = FixParser()
    try:
        return [message for read in reads for message in parser.feed(read)]
    except FixError:
        return None


def _framed(line: bytes, sequence: int) -> bytes:
    """Complete a line to a message. Header fields that the line has itself take precedence."""
    kind, _, rest = line.partition(b"|")
    header = {34: str(sequence), 49: COMP_ID, 56: SENDER, 52: timestamp(time.time())}
    added = [f"{tag}={value}".encode() for tag, value in header.items() if b"|%d=" % tag not in line]
    body = b"|".join(filter(None, [kind, *added, rest])).replace(b"|", b"\x01") + b"\x01"
    message = b"8=FIX.4.4\x019=%d\x01%b" % (len(body), body)
    return b"%b10=%03d\x01" % (message, sum(message) % 256)


async def _accept(lines: list[bytes]) -> bool:
    """The venue's side: every application message that is delivered keeps the field rules."""
    store, transport, delivered = MessageStore(None), Transport(), list[FixMessage]()
    session = FixSession(SessionIdentity(SENDER, COMP_ID, initiates=False), store, check=fix_rules.check)

    class Venue:
        def message(self, connection: FixConnection, message: FixMessage) -> None:
            delivered.append(message)
            connection.send("8", [(11, message.get(11) or "none")])

        def __getattr__(self, name: str) -> Any:
            return lambda *arguments: None

    connection = FixConnection(Venue(), session)
    connection.connection_made(transport)
    for sequence, line in enumerate(lines, 1):
        if not transport.closed:
            connection.data_received(_framed(line, sequence))
    connection.connection_lost(None)
    store.close()
    for message in delivered:
        fix_rules.check(message)
    return bool(delivered)


def _store_in_memory(path: Path) -> MessageStore:
    return MessageStore(None)


async def _initiate(kind: int, lines: list[bytes]) -> bool:
    """The gateway's side: an order gets exactly one response, and a query fails with ConnectorError only."""
    with mock.patch.object(fix, "MessageStore", _store_in_memory):
        connector = fix.FixConnector(lambda: ("", 0), lambda: Credentials("k", "s"), SCALE, GatewaySettings(Path()))
    gateway, transport, answers = Gateway(), Transport(), list[Answer]()
    connector._handler, connector._next_id = gateway, 0
    connection = connector._new_connection("", 0)
    connection.connection_made(transport)
    connection.data_received(_framed(_LOGON.encode(), 1))
    query: asyncio.Future[Any] | None = None
    if kind == _PLACE:
        connector.place(connector.encode(ORDER), answers.append)
    elif kind == _CANCEL:
        connector.cancel(ORDER, answers.append)
    else:
        start = {
            _QUERY: lambda: connector.query(ORDER),
            _OPEN: connector.open_orders,
            _BALANCES: connector.balances,
            _MARKET: connector._check_market,
            _ADVANCE: lambda: connector.advance(4),
        }
        query = asyncio.ensure_future(start[kind]())
    stream = [_framed(line, sequence) for sequence, line in enumerate(lines, 2)]
    for message in stream:
        await settle()
        if not transport.closed:
            connection.data_received(message)
    connection.connection_lost(None)
    await settle()
    connector._store.close()
    assert_storable([answers, gateway.updates])
    if query is not None:
        assert query.done(), "a query outlives its connection"
        if isinstance(query.exception(), ConnectorError):
            return False
        assert_storable(query.result())
        return True
    assert len(answers) == 1, "an order is not answered exactly once"
    if kind == _PLACE and isinstance(answers[0], Refusal):
        assert any(map(_is_rejection, _parsed(stream) or ())), "a malformed response counts as a rejection"
    return isinstance(answers[0], Refusal | VenueUpdate)


def _is_rejection(message: FixMessage) -> bool:
    return message.kind in ("3", "j") or (message.kind, message.get(150), message.get(39)) == ("8", "8", "8")
