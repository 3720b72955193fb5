"""HTTP proxies on loopback: a small one that records its requests, and tinyproxy."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import os
import re
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.released.ports import free_port

USER, PASSWORD = "trader", "hunter2-secret"
OTHER_HOST = "127.1"
"""The resolver reads this as 127.0.0.1 without a name server, while tradetui takes it for another machine."""


def set_proxies(patch: pytest.MonkeyPatch, **variables: str) -> None:
    """Replace all proxy variables of the environment."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        patch.delenv(name)
    for name, value in variables.items():
        patch.setenv(name, value)


@dataclass
class RunningProxy:
    port: int = 0
    requests: list[str] = field(default_factory=list)
    """The request line that opened each connection; tinyproxy's are known once it has stopped."""

    @property
    def url(self) -> str:
        return f"http://{USER}:{PASSWORD}@127.0.0.1:{self.port}"


@contextlib.asynccontextmanager
async def small_proxy(tls: ssl.SSLContext | None = None) -> AsyncIterator[RunningProxy]:
    """Run a proxy that wants a password, and connects to the requested port on loopback whatever the host."""
    proxy, wanted = RunningProxy(), base64.b64encode(f"{USER}:{PASSWORD}".encode())

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError):
            head = await reader.readuntil(b"\r\n\r\n")
            proxy.requests.append(head.partition(b" HTTP/")[0].decode())
            if wanted not in head:
                writer.write(b"HTTP/1.1 407 No\r\nContent-Length: 0\r\n\r\n")
                return
            back, onward = await asyncio.open_connection("127.0.0.1", int(re.findall(rb":(\d+)", head)[0]))
            if head.startswith(b"CONNECT"):
                writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                onward.write(
                    re.sub(rb"http://[^/]+", b"", head, count=1).replace(b"\r\n", b"\r\nConnection: close\r\n", 1)
                )
            await asyncio.gather(copy(reader, onward), copy(back, writer))

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    proxy.port = server.sockets[0].getsockname()[1]
    with contextlib.closing(server):
        yield proxy


@contextlib.asynccontextmanager
async def tinyproxy(folder: Path) -> AsyncIterator[RunningProxy]:
    """Run tinyproxy with a password."""
    proxy = RunningProxy(free_port())
    log, config = folder / "tinyproxy.log", folder / "tinyproxy.conf"
    config.write_text(
        f'Port {proxy.port}\nListen 127.0.0.1\nBasicAuth {USER} {PASSWORD}\nLogFile "{log}"\nLogLevel Info\n',
        encoding="utf-8",
    )
    process = await asyncio.create_subprocess_exec("tinyproxy", "-d", "-c", config)
    try:
        while not log.exists() or "Accepting connections" not in log.read_text(encoding="utf-8"):
            assert process.returncode is None
            await asyncio.sleep(0.01)
        yield proxy
    finally:
        process.kill()
        await process.wait()
        proxy.requests = re.findall(r"Request \(.*?\): (\S+ \S+)", log.read_text(encoding="utf-8"))


def localhost_tls(folder: Path, patch: pytest.MonkeyPatch) -> ssl.SSLContext:
    """Return a server's context for the name `localhost`, whose certificate new clients trust."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name, day = x509.Name.from_rfc4514_string("CN=localhost"), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
    pem, file = serialization.Encoding.PEM, folder / "localhost.pem"
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    file.write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem) + private)
    patch.setenv("SSL_CERT_FILE", str(file))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context
