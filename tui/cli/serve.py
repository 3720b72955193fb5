"""`tradetui serve`: the monitor in a browser. The server is in `tui/web/` and is imported only when it is needed."""

from __future__ import annotations

import argparse
import os
import secrets
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_number
from core.commands.session_argument import add_session_argument, running_session
from core.session.process.web_origin import parse_proxies
from core.session.settings import ENVIRONMENT_PREFIX, ConfigError

if TYPE_CHECKING:
    from core.session.store import Session

TOKEN_BYTES: Final = 24


def add_serve_command(commands: Commands) -> None:
    parser = add_command(
        commands, "serve", "show the monitor of a running swarm in a browser", example="tradetui serve --port 8000"
    )
    add_session_argument(parser)
    parser.add_argument("--host", default="127.0.0.1", help="address on which the web server listens")
    add_number(parser, "--port", 8000, "TCP port on which the web server listens")
    parser.add_argument("--control", action="store_true", help="let the pages change the swarm")
    parser.add_argument(
        "--no-token", action="store_true", help="serve anybody who reaches the port, not only the printed URL"
    )
    parser.add_argument(
        "--proxy",
        action="append",
        metavar="NAME",
        help="public name of a reverse proxy or of this machine, under which browsers may open the monitor; may be "
        "repeated; overrides the setting serve_proxies",
    )
    parser.set_defaults(run=_run)


def _run(arguments: argparse.Namespace, console: Console) -> int:
    if not 0 < arguments.port <= 0xFFFF:
        raise ConfigError(f"--port {arguments.port}: must be between 1 and 65535")
    session = running_session(arguments.session)
    if not arguments.control:  # a read-only page does not start the swarm
        session.must_run()
    if arguments.proxy:
        proxies = ",".join(arguments.proxy)
    else:
        proxies = os.environ.get(f"{ENVIRONMENT_PREFIX}SERVE_PROXIES", session.settings().serve_proxies)
    serve(
        session,
        arguments.host,
        arguments.port,
        control=arguments.control,
        console=console,
        use_token=not arguments.no_token,
        proxies=proxies,
    )
    return 0


def serve(
    session: Session,
    host: str,
    port: int,
    *,
    control: bool,
    console: Console,
    use_token: bool = True,
    proxies: str = "",
) -> None:
    """Serve until Ctrl-C. `proxies` is a list in the format of the setting `serve_proxies`.

    With `control`, pages can change the swarm. Without `use_token`, they open without the printed token.
    Raises ConfigError for an invalid proxy.
    """
    from tui.web.access import Access
    from tui.web.server import MonitorServer

    try:
        listed = parse_proxies(proxies)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    token = secrets.token_urlsafe(TOKEN_BYTES) if use_token else ""
    access = Access(host, listed, control, token)

    allowed = "with control" if control else "read-only"
    if not token:
        allowed += ", to anybody who reaches the port"
    name = {"0.0.0.0": "127.0.0.1", "": "127.0.0.1", "::": "::1"}.get(host, host)
    url = f"http://{f'[{name}]' if ':' in name else name}:{port}{token and f'/?token={token}'}"
    lines = [f"{url} shows {session.directory.name}, {allowed}; Ctrl-C ends it"]
    # Browsers do not send a fragment, so the token stays out of the proxy's access log.
    lines += [f"through the proxy: {proxy}/{token and f'#token={token}'}" for proxy in listed]
    if not access.is_loopback:
        lines.append(f"listening on {host or 'all addresses'} without encryption; prefer an ssh tunnel")
    console.print("\n".join(lines), soft_wrap=True)
    console.file.flush()
    MonitorServer(session, host, port, access).serve()
