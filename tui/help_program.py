"""The help and the introduction for a profiled program. Keys shared with a swarm are described in `tui.help_texts`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from core.model.loop import Loop
from core.model.tries import NOT_A_SANDBOX
from tui import help_texts
from tui.help_texts import RESULTS, Key, Rows

SCREENS: Final[dict[str, Rows]] = {
    "monitor": (
        ("Share of total time", "Each row is a stage of the cycle, indented below its caller, the largest first. The "
         "solid bar and “own” are the stage's share of the total time without the stages nested in it; the thin line "
         "adds those. All own shares add up to 100 %, with “untimed” for time that no stage covers. “Mean” and “max” "
         "are per cycle and include nested stages. “+3” means that three nested stages are folded into the row; select "
         "a row to unfold them. ▶ marks a stage that is still running. The figures cover recent "
         "timed cycles with the current switches. " + help_texts.WAITING_BARS),
        help_texts.TAIL,
        ("Slowest cycles", "This table lists the slowest timed cycles with the current switches since this monitor "
         "opened, each with its largest stages. A cycle is heavy if it takes several times as long as usual."),
        ("Tries", "Each --try shows whether the new function's results were equal, its speed-up per call with a 95 % "
         "interval, and the effect on total time. The old function keeps deciding until you press the try's key, which "
         f"warns first if the new one has differed or was never compared. {NOT_A_SANDBOX}"),
        ("Cycle time", "This panel shows the loop's rate, and one column for each of the latest timed cycles."),
    ),
    "compare": (
        *RESULTS,
        ("Experiment", "An experiment alternates a switch in blocks of cycles, and compares their mean times, so the "
         "new code decides for real in half of the cycles. Above 1, the new code is faster. A block lasts from one "
         "heavy cycle to the next if there are any. The experiment stops when its 95 % interval is narrow enough. "
         "Once the interval excludes 1, enter ends it and keeps the faster setting."),
        ("Stages that changed", "A stage is listed if its change is too large for chance and matters to the cycle. U "
         "unfolds the statistics and all stages. “Alone” is the speed-up of the loop if only that stage's own time had "
         "changed; a stage that overlaps others has none."),
    ),
    "profile": (
        ("Ranking", "This table ranks the stages by their own share of the total time; U shows their times with "
         "nested stages instead. “Runs in” is the share of cycles in which the stage ran. “If halved” is the "
         "speed-up of the loop if the stage's own time were halved. It comes from a replay of the cycles, so a stage "
         "that runs beside a longer one gains nothing. “≤” marks an upper bound: the record cannot decide."),
        ("Whole run", "These rows add up to the time since Python started. Samples divide the time between cycles "
         "among the functions that ran then. A task or thread that ran during a cycle is listed with that time as "
         "“parallel”, and as a thin line."),
        ("Per cycle", "This curve shows one stage's time in each cycle; [ and ] choose the stage."),
        ("Flame view", f"{help_texts.FLAME_VIEW} A timed stage and its callees share one of four colours."),
        help_texts.HOTTEST,
    ),
    "cycle": help_texts.CYCLE,
}  # fmt: skip

EVERYWHERE: Final[Rows] = (
    ("first line", "The tab bar names the screens. On the right is whether the program is running."),
    ("red and yellow lines", "Alerts that need your attention; they are shown above dialogs too."),
    ("Runs with", "This line lists what affects every figure, such as sampling of a fast loop."),
)

DETAILS: Final[Rows] = (
    ("a stage", "Its file, its slowest lines, its time in recent cycles, and its figures for each switch setting."),
    ("a slow cycle", "Every stage that ran in that cycle."),
    ("a try", "The first difference, the speed-up, and the calls that could not be compared."),
    ("an event", "The full text."),
)

GLOSSARY: Final[Rows] = (
    ("cycle", "one pass of the program's loop"),
    ("stage, span", "a timed function or block inside the cycle"),
    *(
        row
        for row in help_texts.GLOSSARY
        if row[0] in ("interval", "own time", "p50, p95, p99", "replicate", "untimed")
    ),
)

TOUR: Final[Rows] = (
    ("Top", "each stage's share of the total time; the largest is highlighted"),
    ("Below", "the slowest cycles, and the result of each --try"),
    ("", ""),
    ("↓ enter", "select a stage and show its slowest lines"),
    ("t … w", "let a tried function decide for real, or flip a switch"),
    ("a", "run an experiment: measure whether a switch helps"),
    ("1 2 5 6", "screens: monitor, compare, profile, cycle"),
    ("e", "write a profile that pyinstrument opens"),
    ("?", "every panel and key in plain words; ^p finds commands by name"),
    ("q", "leave; the program continues unless you stop it"),
)

_KEYS: Final[dict[str, tuple[Key, ...]]] = {
    "Look": (
        Key("1 2 5 6", "screens", "screens: monitor, compare, profile, cycle",
            "screen_monitor screen_compare screen_profile screen_cycle"),
        Key("[ ]", "previous, next", "show the previous or next stage (profile screen) or cycle (cycle screen)",
            "one_before next_one"),
        Key("- +", "time range", "double or halve the time range of a cycle's timeline", "more_steps fewer_steps"),
        Key("U", "unfold", "screens 2, 5 and 6: show every stage and column, or fold them again", "unfold"),
        Key("space", "freeze", "freeze or unfreeze the figures; the program keeps running", "freeze"),
        Key("q", "quit", "leave the monitor; asks whether the program should keep running", "leave"),
    ),
    "Act": (
        Key("L", "choose the cycle", "time another function or loop as the cycle", "choose_cycle"),
        Key("e", "profile snapshot", "write a profile, the stages and a screenshot to a folder under `profiles`",
            "profile"),
    ),
}  # fmt: skip
_SWITCH_KEYS: Final = (
    Key("⌫", "undo", "backspace undoes your last switch; press it again to go further back", "undo"),
    Key("a", "experiment", "start an interleaved experiment on a switch; press again to stop it", "experiment"),
    Key("A", "settle last key", "start a short experiment on the selected result, or on the last switch", "settle"),
    Key("enter", "accept", "compare screen: return to the selected setting, or keep the faster one", ""),
)
_SHARED: Final = ("next pane", "other panel", "zoom", "slow cycles", "look back", "help", "all commands")
"""The short labels of the keys in the group `Look` whose description fits a program too."""


def key_groups(loop: Loop) -> Mapping[str, Sequence[Key]]:
    """Return only the keys that work on this program."""
    usual = help_texts.KEY_GROUPS
    switches = [Key(each.key, "switch", f"switch {each.name}", f"switch_{each.key}") for each in loop.switches]
    return {
        "Look": (*_KEYS["Look"], *(key for key in usual["Look"] if key.short in _SHARED)),
        "Act": (*switches, *(_SWITCH_KEYS if switches else ()), *_KEYS["Act"]),
        "Tables": usual["Tables"],
    }
