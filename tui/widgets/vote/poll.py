"""Decides when to request the measured rounds, and keeps the responses for frozen and past views."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple, Protocol

from core.timing.rounds.model import MeasuredRounds
from tui.view import View

HOLD_NS: Final = 5_000_000_000
"""How long a round stays on the screen, so that it can be read."""
SAMPLED_NS: Final = 1_500_000_000
"""Time after a change until the nodes have sampled a round that shows it."""
RESPONSES_KEPT: Final = 120


class RoundSource(Protocol):
    """A swarm or recording with measured rounds."""

    async def rounds(self) -> MeasuredRounds: ...


class Response(NamedTuple):
    requested_ns: int
    rounds: MeasuredRounds
    problem: str = ""


class RoundPoll:
    def __init__(self) -> None:
        self._responses: deque[Response] = deque(maxlen=RESPONSES_KEPT)
        self._is_in_flight = False
        self._setting: object = None
        self._changed_ns: int | None = None
        """When the toggles, the faults or the leader changed, until a request has followed."""

    def claim_request(self, view: View) -> bool:
        """Return whether a request is due. If so, the caller must run `request`."""
        setting = (view.snapshot.toggles, view.snapshot.captions, view.snapshot.leader)
        if self._setting not in (None, setting) and self._changed_ns is None:
            self._changed_ns = view.now_ns
        self._setting = setting
        if self._is_in_flight:
            return False
        if self._changed_ns is not None and abs(view.now_ns - self._changed_ns) >= SAMPLED_NS:
            self._changed_ns = None
        elif self._responses and 0 <= view.now_ns - self._responses[-1].requested_ns < HOLD_NS:
            return False
        self._is_in_flight = True
        return True

    async def request(self, source: RoundSource, now_ns: int) -> None:
        try:
            response = Response(now_ns, await source.rounds())
        except Exception as error:  # report any error and keep the monitor running
            response = Response(now_ns, MeasuredRounds(), f"cannot read the votes: {error}")
        finally:
            self._is_in_flight = False
        self._responses.append(response)

    def at(self, now_ns: int) -> Response | None:
        """Return the response that was current at `now_ns`; None if the screen was closed then."""
        recent = (each for each in reversed(self._responses) if 0 <= now_ns - each.requested_ns < 2 * HOLD_NS)
        return next(recent, None)
