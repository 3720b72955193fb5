"""The routes `/healthz` and `/readyz` of this process. They need no token, and reveal no trading data."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from core.session.settings import ConfigError
from net.identity import IdentityError, parse_address

if TYPE_CHECKING:
    from net.transport.http import HttpAnswer, HttpRequest


class Health:
    """Serves health checks. The process is live if its event loop responds, and ready if `why_not_ready` is empty."""

    def __init__(self) -> None:
        self.why_not_ready: Callable[[], str] = lambda: "starting"
        """Returns why the member is not ready, or an empty string if it is."""

    def answer(self, request: HttpRequest) -> HttpAnswer:
        from net.transport.http import HttpAnswer

        path = request.path.partition("?")[0]
        if request.method != "GET":
            return HttpAnswer(405, "text/plain", b"only GET is supported\n", (("allow", "GET"),))
        if path not in ("/healthz", "/readyz"):
            return HttpAnswer(404, "text/plain", b"the routes are /healthz and /readyz\n")
        reason = self.why_not_ready() if path == "/readyz" else ""
        return HttpAnswer(503 if reason else 200, "text/plain", f"{reason or 'ok'}\n".encode())

    @contextlib.asynccontextmanager
    async def served(self, address: str | None) -> AsyncIterator[None]:
        """Serve the routes at `HOST:PORT`, unless `address` is None. Raises ConfigError or OSError."""
        if address is None:
            yield
            return
        from net.transport.http import PlainHttpServer  # It imports QUIC, which the venue does not need.

        server = PlainHttpServer(self.answer)
        host, port = health_address(address)
        try:
            await server.start(port, host)
        except OSError as error:
            raise OSError(f"--health {address}: cannot listen there ({error}); choose another address") from None
        try:
            yield
        finally:
            await server.close()


def health_address(text: str) -> tuple[str, int]:
    """Parse the value of `--health`. Raises ConfigError."""
    try:
        return parse_address(text)
    except IdentityError as error:
        raise ConfigError(f"--health: {error}") from None


HEALTH = Health()
"""The single instance, because each process runs one member."""
