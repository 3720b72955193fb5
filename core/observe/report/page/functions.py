"""The page's section on the functions in which a profile found the most time."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from core.observe.report.layout import Link, Paragraph, Picture, ReportTable, Section
from core.observe.report.page.pictures import Bar, Label, ranked_bars
from core.timing.stacks import FlameFrame

FUNCTIONS_SHOWN: Final = 3
SHARE_MIN: Final = 0.01
"""A smaller share is noise in a profile of a few cycles, and is not worth optimising."""
_PROFILER_FRAME: Final = re.compile(r".+ (stack_sampler|thread_sampling)\.py:\d+|(ProcessSampler|_Slices)\..+")
_SOURCE_FRAME: Final = re.compile(r"(.+) (\S+:\d+)")


class HotFunction(NamedTuple):
    name: str
    place: str
    """The file and line."""
    share: float


def hot_functions(profile: FlameFrame) -> list[HotFunction]:
    """Rank a profile's functions by their own time, which includes the built-ins that they call, but no waits.

    The profiler's own functions are left out.
    """
    times_us: Counter[tuple[str, str]] = Counter()
    for function, self_us in _own_times_us(profile, None):
        times_us[function] += self_us
    return [HotFunction(*function, us / profile.total_us) for function, us in times_us.most_common() if us]


def _own_times_us(frame: FlameFrame, caller: tuple[str, str] | None) -> Iterator[tuple[tuple[str, str], int]]:
    source = _SOURCE_FRAME.fullmatch(frame.name)
    function = (source[1], source[2]) if source else caller
    if _PROFILER_FRAME.fullmatch(frame.name):
        function = None
    if function is not None and not _is_wait(frame):
        yield function, frame.self_us
    for callee in frame.below:
        yield from _own_times_us(callee, function)


def _is_wait(frame: FlameFrame) -> bool:
    return frame.name.startswith("[")


def functions_section(functions: Sequence[HotFunction], caption: str, link: Link | None = None) -> Section:
    """Return the first of the ranked `functions`. `caption` says what their shares are shares of."""
    shown = [each for each in functions[:FUNCTIONS_SHOWN] if each.share >= SHARE_MIN]
    links = () if link is None else (link,)
    if not functions:
        return Section("Top functions", links)
    if not shown:
        text = f"No function takes {SHARE_MIN:.0%} of the sampled time."
        return Section("Top functions", (Paragraph(text), *links))
    bars = [
        Bar(label=Label(text=name, note=place), value=Label(text=f"{share:.1%}"), parts={"own": share})
        for name, place, share in shown
    ]
    rows = tuple((name, place, f"{share:.1%}") for name, place, share in shown)
    markdown = ReportTable(("function", "place", "share"), rows, caption, text_columns=2)
    markup = ranked_bars(bars, {"own": "accent"}, 1.0)
    return Section("Top functions", (Picture(markup, caption, markdown), *links))
