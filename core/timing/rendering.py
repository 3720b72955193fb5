"""Renders a pyinstrument session as its HTML page, as its own file format, and as folded stacks."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final

from pyinstrument.renderers import HTMLRenderer
from pyinstrument.session import Session as ProfileSession

from core.timing.stacks import FOLDED_FILE, HTML_FILE, SESSION_FILE, fold, frame_file
from core.timing.thread_sampling import Sample

_PACKAGE: Final = re.compile(r".*-packages/[^/]+/?")
"""Matches the top-level package or module of an installed file."""


def _without_wrappers(session: ProfileSession) -> ProfileSession:
    """Return a copy of the profile without the frames of `threading` with which a thread begins."""

    def trimmed(stack: list[str]) -> list[str]:
        depth = 1
        while depth < len(stack) - 1 and frame_file(stack[depth]).endswith("/threading.py"):
            depth += 1
        return stack[:1] + stack[depth:]

    records = [(trimmed(stack), seconds) for stack, seconds in session.frame_records]
    result: ProfileSession = ProfileSession.from_json(session.to_json() | {"frame_records": records})
    return result


def library_files(records: Sequence[Sample], prefixes: Sequence[str]) -> list[str]:
    """Return the sampled files that pyinstrument may collapse as library code.

    By default it collapses all code below `prefixes`, which may include the package of the user's strategy. That
    package is recognised from the stacks, because they may come from another host. tradetui's own files have relative
    paths, so no prefix matches them.
    """
    calls = {call for stack, _ in records for call in pairwise(map(frame_file, ["", *stack]))}
    strategy_files = (file for caller, file in calls if caller.startswith("core/strategy/"))
    own = {found[0] for file in strategy_files if (found := _PACKAGE.match(file))}
    installed = {file for _, file in calls if file.startswith(tuple(prefixes))}
    return sorted(file for file in installed if not file.startswith(tuple(own)))


def render(session: ProfileSession, extras: Mapping[str, object] | None = None) -> dict[str, bytes]:
    """Render the profile, by file name. This is slow: call it in a child process.

    `extras` are further JSON fields of the session's file, which pyinstrument ignores.
    """
    session = _without_wrappers(session)
    return {
        HTML_FILE: HTMLRenderer().render(session).encode(),
        SESSION_FILE: json.dumps({**session.to_json(), **(extras or {})}).encode(),
        FOLDED_FILE: fold(session.frame_records),
    }
