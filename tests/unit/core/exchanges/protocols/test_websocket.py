"""Frames are read and written as the library would, and the messages of one turn of the loop share a write."""

import asyncio
from unittest.mock import MagicMock

import pytest
from websockets.client import ClientProtocol
from websockets.protocol import State
from websockets.server import ServerProtocol
from websockets.uri import parse_uri

from core.exchanges.protocols.websocket import WebSocketConnection


@pytest.mark.parametrize("end", [None, "abort", "close"])
def test_messages_of_one_turn_share_a_write(end):
    async def scenario():
        transport = MagicMock(**{"is_closing.return_value": False, "get_write_buffer_size.return_value": 0})
        connection = WebSocketConnection(ServerProtocol(state=State.OPEN), MagicMock(), "/")
        connection.connection_made(transport)
        connection.send(b"one")
        connection.send(b"two")
        if end:
            getattr(connection, end)("enough")
        else:
            await asyncio.sleep(0)
        (write,) = transport.write.call_args_list
        assert write.args[0].startswith(b"\x81\x03one\x81\x03two")

    asyncio.run(scenario())


def _echo(is_server):
    """Return one end of a connection after its handshake, the library's other end, and the transport between them."""
    transport = MagicMock(**{"is_closing.return_value": False, "get_write_buffer_size.return_value": 0})
    handler = MagicMock(**{"message.side_effect": lambda connection, data: connection.send(data)})
    client, server = ClientProtocol(parse_uri("ws://venue/")), ServerProtocol()
    ours, peer = (server, client) if is_server else (client, server)
    transport.write.side_effect = peer.receive_data
    connection = WebSocketConnection(ours, handler, "/")
    connection.connection_made(transport)
    if is_server:
        client.send_request(client.connect())
    else:
        server.send_response(server.accept(*server.events_received()))
    connection.data_received(b"".join(peer.data_to_send()))
    peer.events_received()
    return connection, peer, transport


@pytest.mark.parametrize("read_bytes", [1, 7, 1_000, 1_000_000])
@pytest.mark.parametrize("is_server", [True, False])
def test_every_kind_of_frame_is_read_however_it_is_split(is_server, read_bytes):
    connection, peer, _ = _echo(is_server)
    texts = [b"x" * length for length in (0, 1, 125, 126, *((65_535, 65_536) if read_bytes > 7 else ()))]
    for text in texts:
        peer.send_text(text)
    peer.send_text(b"", fin=False)
    peer.send_ping(b"ping")
    peer.send_continuation(b"in parts", fin=True)
    peer.send_text(b"last")
    data = b"".join(peer.data_to_send())
    for at in range(0, len(data), read_bytes):
        connection.data_received(data[at : at + read_bytes])
    assert [frame.data for frame in peer.events_received()] == [*texts, b"ping", b"in parts", b"last"]


@pytest.mark.parametrize(
    "data",
    [b"\x81\x82\0\0\0\0no", b"\xc1\x02no", b"\x01\x00\x81\x02no", b"\x81\x7f" + b"\x7f" * 8],
    ids=["masked by a server", "a reserved bit", "inside another message", "too long"],
)
def test_an_invalid_frame_ends_the_connection(data):
    connection, peer, transport = _echo(is_server=False)
    connection.data_received(data + b"\x81\x05later")
    assert [frame.opcode.name for frame in peer.events_received()] == ["CLOSE"]
    transport.close.assert_called()
