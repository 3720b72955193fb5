"""An endpoint that checks its links less often while its process has nothing to do.

Nothing is negotiated. A peer that is awake sends its own pings, which are answered.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from net.identity import MONITOR_ROLES
from net.timers import REST_BEAT_S, REST_TICK_S, until_next_tick_s
from net.transport.endpoint import Endpoint
from net.transport.link import UP, Link

DIALLER_SILENCE_S: Final = 0.9
"""A node pings a peer that it dialled after this much silence, because it must dial again if the peer has restarted."""
OTHER_SILENCE_S: Final = 1.5
"""Other ends of a link wait longer, so that both do not ping at once."""
PONG_TIMEOUT_S: Final = 0.9
ROUND_TRIP_EVERY_S: Final = 10.0


class Rest(Protocol):
    """Reports whether the process has nothing to do."""

    @property
    def is_resting(self) -> bool: ...

    def call_when_roused(self, callback: Callable[[], None]) -> None: ...


class RestingEndpoint(Endpoint):
    """Behaves like an `Endpoint` until `follow_rest` is called."""

    _rest: Rest | None = None
    _is_resting = False

    def follow_rest(self, rest: Rest, is_watched: Callable[[int], bool] = lambda peer: False) -> None:
        """Rest whenever `rest` does. The loss of a peer that `is_watched` is still noticed within `dead_after_s`."""
        self._rest = rest
        self._is_watched = is_watched

    def suspect(self, peer_id: int) -> None:
        """Count the peer's silence during the rest against it, once this process is awake.

        A dead peer is then noticed as early as without the rest. A living peer may have to be dialled again.
        """
        for link in self._links:
            if link.peer != peer_id:
                continue
            link.is_relaxed = False
            start, end = link.excused_silence
            if link.last_heard_at == end:
                link.last_heard_at = start

    def flush(self) -> None:
        super().flush()
        if self._is_resting:
            self._postpone_timers()

    def _postpone_timers(self) -> None:
        """Move the timers that would fire too early. That costs less than waking an idle process for nothing."""
        soon = self.clock() + REST_TICK_S
        for peer in self._peers.values():
            link = peer.link
            if link is None or link.timer is None or link.timer_at > soon:
                continue
            due = link.quic.get_timer()
            if due is not None and due > link.timer_at:
                self._reset_timer(link)

    def _sweep_period_s(self) -> float:
        usual_s = super()._sweep_period_s()
        if self._rest is None or not self._rest.is_resting:
            return usual_s
        self._rest.call_when_roused(self._sweep_soon)
        now = self.clock()
        period_s = REST_TICK_S
        for link in self._links:
            if link.state is not UP:
                return usual_s
            if self._watches(link):
                if now - link.last_heard_at > 1.5 * REST_BEAT_S:
                    return usual_s
                period_s = REST_BEAT_S
        return until_next_tick_s(now, period_s)

    def _sweep_soon(self) -> None:
        if self._open and self._loop is not None and self._sweep_timer is not None:
            self._sweep_timer.cancel()
            self._sweep_due_at = min(self._sweep_due_at, self.clock())
            self._sweep_timer = self._loop.call_later(0.0, self._sweep)

    def _sweep(self) -> None:
        self._is_resting = self._rest is not None and self._rest.is_resting
        super()._sweep()

    def _watches(self, link: Link) -> bool:
        return link.peer is not None and self._is_watched(link.peer)

    def _check_heartbeat(self, link: Link, now: float) -> None:
        if self._is_resting and not self._watches(link):
            link.is_relaxed = True
            self._probe_if_silent(link, now)
            return
        if link.is_relaxed:
            link.is_relaxed = False
            link.excused_silence = (link.last_heard_at, now)
            link.last_heard_at = now  # The peer's silence so far was expected.
        super()._check_heartbeat(link, now)

    def _probe_if_silent(self, link: Link, now: float) -> None:
        """Ping a silent peer, and close its link if it does not respond."""
        _, dead_after_s = self._patience(link)
        silent_s = now - link.last_heard_at
        if link.last_ping_at > link.last_heard_at:  # QUIC repeats a lost ping.
            if silent_s > dead_after_s and now - link.last_ping_at > PONG_TIMEOUT_S:
                link.close(f"no heartbeat for {silent_s:.1f} s", refused=False)
            return
        pings_first = link.dials and self._own.role not in MONITOR_ROLES
        allowed_s = DIALLER_SILENCE_S if pings_first else OTHER_SILENCE_S
        if silent_s > allowed_s or now - link.last_ping_at > ROUND_TRIP_EVERY_S:
            link.ping_if_idle(now, 0.0)
