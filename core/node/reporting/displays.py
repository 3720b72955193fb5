"""Keeps the log's followers that only serve screens from delaying a live step's orders."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.model.state.entries import Applied
from core.node.followers import LogFollower
from core.session.process.process_care import end_process
from net.messages import Committed

TURNS_TO_SEND: Final = 3
"""Turns of the event loop in which the cycle resumes, builds its orders, and has the transport send them.
If the cycle still waits for opinions, the displays are updated during that wait."""


class Displays(LogFollower):
    """Passes the log on to `followers`, but holds back an entry with orders while the leader sends them.

    Followers read the state as their entry left it, so call `catch_up` before the state changes again.
    """

    def __init__(self, followers: list[LogFollower], *, leads_live: Callable[[], bool]) -> None:
        self.followers = followers
        self._leads_live = leads_live
        self._held: tuple[Committed, Applied] | None = None

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if not recovered and self._leads_live() and applied.accepted:
            self._held = (entry, applied)
            self._catch_up_after(TURNS_TO_SEND + 1)
            return
        for follower in self.followers:
            follower.on_entry(entry, applied, recovered)

    def _catch_up_after(self, turns: int) -> None:
        # A timer could outlast the planning of the next step, which the signals screen must see after this entry.
        if turns:
            asyncio.get_running_loop().call_soon(self._catch_up_after, turns - 1)
            return
        try:
            self.catch_up()
        except Exception as error:
            end_process(error)  # The replica does the same when any other follower fails.

    def catch_up(self) -> None:
        """Pass on the entry that is held back, if any."""
        if self._held is None:
            return
        entry, applied = self._held
        self._held = None
        for follower in self.followers:
            follower.on_entry(entry, applied, False)

    def on_checkpoint(self) -> None:
        self.catch_up()
        for follower in self.followers:
            follower.on_checkpoint()

    def on_restore(self) -> None:
        for follower in self.followers:
            follower.on_restore()

    def on_leader_change(self) -> None:
        self.catch_up()
        for follower in self.followers:
            follower.on_leader_change()
