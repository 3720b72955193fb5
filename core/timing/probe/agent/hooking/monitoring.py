"""Runs a block around each call of a code object through `sys.monitoring` (Python 3.12), without changing the code.

A *block* has `enter(depth)`, which returns an `Entered`, just as for `rewriting`. Debuggers and coverage tools do not
see the callbacks, because Python suspends all tracing during them.

The program can notice two things: an exception that is raised exactly at the recursion limit becomes a
`RecursionError`, and another tool can miss a few `INSTRUCTION` events.
"""

from __future__ import annotations

import sys
from functools import partial
from itertools import repeat

from .atomic import CALL, FRAME, ID, atomic
from .files import hide_frames

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType
    from typing import Any

DEBUGGER_CALLS = frozenset(("breakpoint", "set_trace"))
_API: Any = getattr(sys, "monitoring", None)
_TOOL_IDS = (4, 3)
"""The ids that Python does not reserve for debuggers, coverage, `cProfile` and optimisers."""
_COROUTINE = 0x80
_SITE = 1
_LINE = 2
_OFFSETS = 3
_get_frame = sys._getframe
_CALLER_IDS = map(id, map(_get_frame, repeat(1)))
"""Yields the id of the frame above the callback that reads it."""


def _prepare_for_breakpoint(tool: int, code: CodeType) -> None:
    """Work around a fault of Python 3.13: beside any other tool, the first `breakpoint()` stops one line late.

    It does not once two tools have requested the events of the code's instructions.
    """
    for spare in [each for each in _TOOL_IDS if _API.get_tool(each) is None]:
        _API.use_tool_id(spare, "tradetui")
        for events in (_API.events.PY_START | _API.events.INSTRUCTION, 0):
            _API.set_local_events(tool, code, events)
            _API.set_local_events(spare, code, events)
        _API.free_tool_id(spare)


class _Site:
    """The events of one code object."""

    def __init__(self, tool: int, code: CodeType) -> None:
        self.block: Any = None
        self.has_lines = False
        self.is_muted = True
        """Whether line events are off, at least in part."""
        self.open_calls = 0
        self.is_coroutine = bool(code.co_flags & _COROUTINE)
        if sys.version_info[:2] == (3, 13) and DEBUGGER_CALLS.intersection(code.co_names):
            _prepare_for_breakpoint(tool, code)
        events = _API.events
        request = partial(_API.set_local_events, tool, code)
        self.request_nothing = partial(request, 0)
        self.request_returns = partial(request, events.PY_RETURN)
        self.request_calls = partial(request, events.PY_RETURN | events.PY_START)
        self.request_lines = partial(request, events.PY_RETURN | events.PY_START | events.LINE)


class Monitor:
    """Owns one tool id of `sys.monitoring`, and pairs the start of each call with its end."""

    def __init__(self) -> None:
        self.is_on = False
        self._tool = 0
        self._sites: dict[int, _Site] = {}
        """By the id of the code, because equal code objects are different sites."""
        self._active: set[_Site] = set()
        self._keeps_unwinds = False
        """Whether exceptions are reported even without an active site, as between the bursts of a marked cycle.

        Python 3.13 raises OverflowError after 2**24 changes of the global events, which bursts would reach in a week.
        """
        self._calls: dict[int, list[Any]] = {}
        """Each open call by frame id: the result of `enter`, the site, the line, and the offsets of its line events."""

    def start(self) -> bool:
        """Register the callbacks. Return False if Python is too old, or if other tools have taken the ids."""
        free = [tool for tool in _TOOL_IDS if _API is not None and _API.get_tool(tool) is None]
        if not free:
            return False
        self._tool = free[0]
        _API.use_tool_id(self._tool, "tradetui")
        for event, callback in self._callbacks().items():
            _API.register_callback(self._tool, event, callback)
        # Python reports the end of a call by an exception either for all code or for none.
        self._request_unwinds = partial(_API.set_events, self._tool, _API.events.PY_UNWIND)
        self._cancel_unwinds = partial(_API.set_events, self._tool, 0)
        self.is_on = True
        return True

    def _callbacks(self) -> dict[int, Any]:
        events = _API.events
        return {
            events.PY_START: self._on_start,
            events.LINE: self._on_line,
            events.PY_RETURN: self._on_return,
            events.PY_UNWIND: self._on_unwind,
        }

    def stop(self) -> None:
        """End all events, and free the tool id. Open calls are abandoned."""
        if not self.is_on:
            return
        self.is_on = False
        for site in list(self._active):
            site.request_nothing()
        self._cancel_unwinds()
        for event in self._callbacks():
            _API.register_callback(self._tool, event, None)
        _API.free_tool_id(self._tool)
        self._sites.clear()
        self._active.clear()
        self._calls.clear()

    @atomic
    def rest(self) -> None:
        """End the events for exceptions as soon as no site is active, because no further block is expected soon."""
        self._keeps_unwinds = False
        if self.is_on and not self._active:
            CALL[self._cancel_unwinds]

    def block_of(self, code: CodeType) -> object:
        site = self._sites.get(id(code))
        return None if site is None else site.block

    def set_block(self, code: CodeType, block: object, has_lines: bool = False) -> None:
        """Enter `block` at each further call of `code`; None ends that.

        With `has_lines`, the block's `passed(line, depth)` is called after each line, unless it `skips_lines`.
        """
        if not self.is_on:
            return
        site = self._sites.get(id(code)) or self._sites.setdefault(id(code), _Site(self._tool, code))
        if site.block is not block:
            site.block = block
            site.has_lines = has_lines
            self._update(site)

    def forget(self, code: CodeType) -> None:
        """Drop the reference to `code`, unless it still has events."""
        if self._sites.get(id(code)) not in self._active:
            self._sites.pop(id(code), None)

    def limit_coroutines(self, count_max: int, kept_frame_ids: set[int]) -> bool:
        """If over `count_max` coroutines are open, forget all but the newest half of that, and return True."""
        if len(self._calls) <= count_max:
            return False
        keys = [key for key, call in self._calls.copy().items() if call[_SITE].is_coroutine]
        if len(keys) <= count_max:
            return False
        for key in set(keys[: -count_max // 2]) - kept_frame_ids:
            if call := self._calls.pop(key, None):
                call[_SITE].open_calls -= 1
        return True

    @atomic
    def _update(self, site: _Site) -> None:
        """Request the events that `site` needs now. An open call needs its end even after the block is removed."""
        if not self.is_on:
            return
        site.is_muted = not site.has_lines or site.block.skips_lines
        if site.block is not None:
            if not self._keeps_unwinds:
                CALL[self._request_unwinds]
                self._keeps_unwinds = True
            self._active |= {site}
            CALL[site.request_calls]
            if not site.is_muted:  # Requested separately, which enables the disabled lines again.
                CALL[site.request_lines]
        elif site.open_calls:
            CALL[site.request_returns]
        else:
            CALL[site.request_nothing]
            self._active -= {site}
            if not self._active and not self._keeps_unwinds:
                CALL[self._cancel_unwinds]

    @atomic
    def _on_start(self, code: CodeType, offset: int) -> None:
        """Enter the block. Threads may switch once the call is counted, as at the start of any function."""
        try:
            site = self._sites[ID[code]]
        except KeyError:
            return
        block = site.block
        if block is None:
            return
        site.open_calls += 1
        try:
            key = id(_get_frame(1))
            self._calls[key] = [block.enter(3), site, 0, None]
        except BaseException:  # A signal handler has raised, as for Ctrl+C.
            site.open_calls -= 1
            hide_frames()
            raise
        if site.has_lines and site.is_muted is not site.block.skips_lines:
            self._update(site)

    @atomic
    def _on_line(self, code: CodeType, line: int) -> object:
        frame = FRAME[1]
        key = ID[frame]
        if key not in self._calls:  # The call began before the block was set.
            if ID[code] in self._sites:
                self._sites[ID[code]].is_muted = True
            return _API.DISABLE
        call = self._calls[key]
        _, site, previous_line, offsets = call
        if site.is_muted:
            return _API.DISABLE
        if offsets is None:
            offsets = call[_OFFSETS] = {}
        offset = frame.f_lasti
        if offset in offsets:  # The line is in a loop, which events would slow down.
            return _API.DISABLE
        offsets[offset] = True
        call[_LINE] = line
        if previous_line:
            site.block.passed(previous_line, 2)
        return None

    @atomic
    def _on_return(self, code: CodeType, offset: int, value: object, unwound_id: int = 0) -> None:
        key = unwound_id
        if not key:
            for key in _CALLER_IDS:  # noqa: B007
                break
        if key not in self._calls:
            return
        entered, site, line, _ = self._calls[key]
        del self._calls[key]
        site.open_calls -= 1
        if site.block is None:
            self._update(site)
        elif line and not site.is_muted:
            site.block.passed(line, 3 if unwound_id else 2)
        try:
            entered.finish(unwound_id != 0)
        except BaseException:  # The end of a cycle is not atomic, so a signal handler may have raised.
            hide_frames()
            raise

    @atomic
    def _on_unwind(self, code: CodeType, offset: int, error: BaseException) -> None:
        if ID[code] in self._sites:
            self._on_return(code, offset, None, unwound_id=ID[FRAME[1]])


MONITOR = Monitor()
"""The process's monitor. It is global because the events of a code object are."""
