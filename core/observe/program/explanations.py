"""Messages that explain why a program could not be profiled as requested, and what to do about it."""

from __future__ import annotations

import shlex
import shutil
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from core.model.program import CycleCandidate
from core.model.text.masking import MASK
from core.model.text.plain_text import plain
from core.observe.program import messages, wire
from core.observe.program.plan import Plan
from core.timing.probe.agent.spans import State
from net.bounded import shorten

CANDIDATES_MAX: Final = 5
LINE_CHARACTERS_MAX: Final = 600
UNTIMED_SHARE_MIN: Final = 0.1
"""Untimed time is explained if it exceeds this share of the samples. Also the minimum share of a listed function."""
NO_PROBE: Final = (
    "the probe has not entered the program. It needs CPython 3.9 or later on this machine, started without -I, -E or "
    "-S, by a command that passes PYTHONPATH on (sudo, docker and ssh do not)"
)
DAEMONISED: Final = (
    "the program forked and ended before its first cycle, as a daemon does when it detaches; its child may still be "
    "running, unprofiled. Run the program in the foreground, or attach to the child with --pid (Python 3.14 or later)"
)


def one_sentence(text: str) -> str:
    """Sanitise and shorten text that contains strings from the profiled program."""
    return shorten(plain(text), LINE_CHARACTERS_MAX)


def why_unfit(command: Sequence[str]) -> str:
    """Return why `command` cannot be started with the probe, if that is known beforehand; else an empty string."""
    name = shlex.quote(command[0])
    path = shutil.which(command[0])
    if path is None:
        if Path(command[0]).is_file():
            start = f"python {name}" if name.endswith(".py") else f"./{name}"
            return f"{name} is not a command; try `-- {start}`"
        if "=" in command[0]:
            assignment = f"{command[0].partition('=')[0]}={MASK}"
            return f"{assignment}: command not found; write `-- env {assignment} …`"
        return f"{name}: command not found"
    if flag := wire.isolating_flag(command):
        return f"the probe cannot enter a Python that is started with {flag}; remove that option"
    interpreter = _interpreter(Path(path))
    if flag := wire.isolating_flag(interpreter):
        return (
            f"the probe cannot enter {name}, whose first line starts Python with {flag}; "
            f"write `-- {shlex.join([interpreter[0], path])} …` instead"
        )
    return ""


def _interpreter(script: Path) -> list[str]:
    try:
        with script.open("rb") as file:
            line = file.readline(300).decode(errors="replace")
    except OSError:
        return []
    words = line[2:].split() if line.startswith("#!") else []
    return [word for word in words[1:] if word != "-S"] if words and words[0].endswith("/env") else words


def name_errors(plan: Plan, spans: Iterable[messages.Span]) -> list[str]:
    """Return an error message for each function named on the command line that is missing or cannot be timed."""
    errors, flags = [], plan.flags
    for span in spans:
        if span.name in flags and span.state in (State.MISSING, State.REFUSED):
            verdict = "was not found" if span.state == State.MISSING else "cannot be timed"
            near = f"; did you mean {', '.join(span.near)}?" if span.near else ""
            if not near and span.never_imported:
                near = "; check the module's name"
            errors.append(one_sentence(f"{flags[span.name]} {span.name} {verdict}: {span.reason}{near}"))
    return errors


def name_delays(plan: Plan, spans: Iterable[messages.Span]) -> list[str]:
    """Return a sentence for each function on the command line whose module a starting program is slow to import."""
    return [
        one_sentence(
            f"still waiting for {span.name}: {span.reason}"
            + (f"; did you mean {', '.join(span.near)}?" if span.near else "")
        )
        for span in spans
        if span.name in plan.flags and span.state == State.WAITING and span.reason
    ]


def untimed_sentence(parts_ns: Counter[str], total_ns: int) -> str:
    """Return a sentence naming the functions that take the time outside all stages; "" if that time is small."""
    untimed_ns = parts_ns.total()
    if untimed_ns <= UNTIMED_SHARE_MIN * total_ns:
        return ""
    own_lines = "the cycle's own lines and compiled calls, such as time.sleep"
    parts = [
        f"{100 * ns / untimed_ns:.0f} % in {name or own_lines}"
        for rank, (name, ns) in enumerate(parts_ns.most_common(3))
        if not rank or ns >= UNTIMED_SHARE_MIN * untimed_ns
    ]
    return one_sentence(f"Samples of the untimed time: {'; '.join(parts)}.")


def candidate_lines(candidates: Sequence[CycleCandidate]) -> list[str]:
    """Return the lines that suggest values for `--cycle` while no cycle has run."""
    if not candidates:
        return ["No cycle has run, and no function stands out; name your loop's body with --cycle MODULE:FUNCTION."]
    return [
        "No cycle has run. A function or loop is chosen once it repeats; a flag times a function from its first call:",
        *(f"  --cycle {each.name}   ({100 * each.share:.0f} % of the time)" for each in candidates[:CANDIDATES_MAX]),
    ]
