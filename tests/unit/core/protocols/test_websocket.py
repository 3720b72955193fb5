"""What is sent in one turn of the loop leaves in one write, and is not lost with the connection."""

import asyncio
from unittest.mock import MagicMock

import pytest
from websockets.protocol import State
from websockets.server import ServerProtocol

from core.protocols.websocket import WebSocketConnection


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
