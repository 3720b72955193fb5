"""Shortens a sampled stack to the work that a reader recognises."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.timing.stacks import LOOP_FILE, SEPARATOR, Level, frame_file, with_class

Stack = tuple[str, ...]
"""pyinstrument's frame identifiers, outermost first."""

GROUPS: Final = {
    "net/transport/": "QUIC transport",
    "net/consensus/": "voting",
    "core/node/leader/coordination.py": "proposing",
    "core/node/judge.py": "opinions",
    "core/node/execution.py": "sending orders",
    "core/session/process/push_schedule.py": "updating monitors",
    "core/orders/gateway/order_desk.py": "taking orders",
    "core/exchanges/connectors/": "venue's responses",
    "core/exchanges/local/": "executing orders",
}
"""A stack that starts in one of these files is put below a plain name, which joins the several ways into that work."""
SYNC_FILE: Final = "net/storage/files.py"
"""A call that blocks below this file waits for the disk."""
_PASSERS: Final = ("<thread>", "core/node/faults.py")
"""Files whose functions only pass a call on, wherever in a stack they are."""
_TIMERS: Final = ("core/timing/", "core/timing/probe/", "net/transport/traced_endpoint.py")
"""Files whose functions time a call. They are shown only where they are the work, as the cost of measuring."""
_NETWORK: Final = ("net/transport/", "net/wire/", "net/messages.py")
_CALLERS: Final = (
    "core/orders/gateway/process.py",
    "core/node/foresight.py",
    "core/node/leader/cycle.py",
    "core/node/leader/loop.py",
    "core/node/node.py",
    "core/node/publisher.py",
    "core/node/router.py",
    "core/node/routines.py",
    "core/node/strategy/",
    "core/exchanges/protocols/websocket.py",
    "core/strategy/guarded.py",
    "core/strategy/model_process/",
    "net/timers.py",
)
"""Files whose functions only deliver a message, or start a stage, when they are at the top of a stack."""
_OURS: Final = ("core/", "net/", "kernels/")


def relative_frame(frame: str, root: str) -> str:
    """Make the path of one of tradetui's files relative to `root`, so that it is the same for every host."""
    file = frame_file(frame)
    is_ours = file.startswith(root) and file.removeprefix(root).startswith(_OURS)
    return frame.replace(SEPARATOR + root, SEPARATOR, 1) if is_ours else frame


def work_of(stack: Sequence[str]) -> Stack:
    """Return a stack of relative frames from its first function that does work; empty for an idle event loop."""
    frames = _without_wrappers(stack)
    ours = [(depth, file) for depth, file in enumerate(map(frame_file, frames)) if file.startswith(_OURS)]
    callers = [depth for depth, file in ours if file.startswith(_CALLERS)]
    working = [depth for depth, file in ours if not file.startswith((*_NETWORK, *_CALLERS, *_TIMERS))]
    frames = frames[working[0] if working else max(callers, default=0) :]
    first_file = frame_file(frames[0]) if frames else ""
    group = next((name for prefix, name in GROUPS.items() if first_file.startswith(prefix)), None)
    return frames if group is None else (Level.GROUP.frame(group), *frames)


def _without_wrappers(stack: Sequence[str]) -> Stack:
    """Remove the event loop and its callers, the frames that pass a call on, and a method that calls its base's."""
    kept: list[str] = []
    is_above_work = False
    for frame in reversed(stack):
        file = frame_file(frame)
        if file.endswith(LOOP_FILE):
            break
        is_timer = file.startswith(_TIMERS)
        calls_base = bool(kept) and _method(frame) == _method(kept[-1]) and file != frame_file(kept[-1])
        if not (file.startswith(_PASSERS) or (is_timer and is_above_work) or calls_base):
            kept.append(frame)
            is_above_work = is_above_work or (file.startswith(_OURS) and not is_timer)
    return tuple(reversed(kept))


def _method(frame: str) -> str:
    return with_class(frame).partition(SEPARATOR)[0]
