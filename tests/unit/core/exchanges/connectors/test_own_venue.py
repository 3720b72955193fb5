import asyncio
from pathlib import Path

import pytest

from core.exchanges.connectors.own_venue import request_own_venue
from core.exchanges.local.binance.rest import HttpParser, RestRequest, response
from net.transport.loopback import loopback


async def exchange(port_file: Path, answer: bytes) -> tuple[list[RestRequest], tuple[int, bytes]]:
    """Post to a server that sends `answer` and closes. Return the requests that it read, and the response."""
    requests: list[RestRequest] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        parser = HttpParser()
        while not requests:
            requests.extend(parser.feed(await reader.read(1024)))
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, loopback(), 0) as server:
        port_file.write_text(str(server.sockets[0].getsockname()[1]), encoding="utf-8")
        return requests, await request_own_venue(port_file, "key", "/control", post="calm")


def test_a_response_that_takes_several_reads_arrives_whole(tmp_path: Path) -> None:
    body = bytes(200_000)
    (request,), found = asyncio.run(exchange(tmp_path / "port", response(404, body)))
    assert (request.method, request.headers["x-mbx-apikey"], request.body) == ("POST", "key", b"calm")
    assert found == (404, body)


@pytest.mark.parametrize("answer", [b"", b"nonsense\r\n\r\n", response(200, b"{}")[:-1]])
def test_a_missing_or_broken_response_is_an_error(tmp_path: Path, answer: bytes) -> None:
    with pytest.raises(ValueError, match="request to the venue failed"):
        asyncio.run(exchange(tmp_path / "port", answer))
