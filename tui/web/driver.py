"""The Textual driver of a monitor that runs behind a browser page."""

from __future__ import annotations

import asyncio

from textual.drivers.web_driver import WebDriver


class PageDriver(WebDriver):
    """Textual's web driver, which here reads the page's messages only after it has delivered the initial size.

    The initial size takes two turns of the event loop to reach the app, and a message from the input thread takes one.
    A resize that arrived during start-up could overtake the initial size, and would then be undone by it.
    """

    def start_application_mode(self) -> None:
        self._app_loop = asyncio.get_running_loop()
        super().start_application_mode()

    def run_input_thread(self) -> None:
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0), self._app_loop).result()
        super().run_input_thread()
