"""`tradetui serve`: the monitor in a browser, by textual-serve; each page is a monitor of its own."""

from __future__ import annotations

import re
import shlex

from aiohttp import web
from rich.console import Console
from textual_serve.server import Server

from core.runtime.module_command import module_command
from core.runtime.session import Session

_FONT_ELSEWHERE = re.compile(r"<link[^>]*fonts\.googleapis\.com[^>]*>")


class _OwnFontServer(Server):
    """textual-serve's page asks Google for a font that the package has itself, which tells Google of every visit."""

    async def handle_index(self, request: web.Request) -> web.StreamResponse:
        page = await super().handle_index(request)
        assert isinstance(page, web.Response)
        font = f"{self.public_url}/static/fonts/RobotoMono-VariableFont_wght.ttf"
        style = f'<style>@font-face {{ font-family: "Roboto Mono"; src: url("{font}"); }}</style>'
        page.text = _FONT_ELSEWHERE.sub(style, page.text or "")
        return page


def serve(session: Session, host: str, port: int, *, control: bool, console: Console) -> None:
    """Serve until Ctrl-C. Nobody is asked who he is, so pages are read-only unless `control` is given."""
    command = module_command("tui.commands", "attach", "--session", str(session.directory))
    if not control:
        command.append("--read-only")
    allowed = "anybody who opens it controls the swarm" if control else "read-only"
    console.print(f"http://{host}:{port} shows {session.directory.name}, {allowed}; Ctrl-C ends it", highlight=False)
    _OwnFontServer(shlex.join(command), host=host, port=port, title="tradetui").serve()
