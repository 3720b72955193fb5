"""Generates the reference pages of the commands, the monitor and the benchmarks from the code."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterable, Iterator

from core.commands.settings_flags import SETTINGS_FLAGS, SETTINGS_GROUP, add_settings_flags
from core.commands.usage.overview import GROUPS
from core.model.spans import DEPTH, MEANING, NAMES
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, word_of
from core.model.trade_changes import _EXPLANATIONS, CUT, NOT_SENT, REJECTED, UNFILLED, ChangeCount
from core.session.settings import ENVIRONMENT_PREFIX, RETIRED_SETTINGS, Settings
from core.session.settings.risk_limits import STRATEGY_DEFAULTS
from tui.cli.commands import build_parser
from tui.help_texts import DETAILS, EVERYWHERE, GLOSSARY, KEY_GROUPS, SCREENS


def reference() -> str:
    """Return the Markdown reference of the commands and their arguments, except for those of `bench_page`."""
    parsers = list(_parsers(build_parser()))
    summaries = {parser.prog: parser.description for parser in parsers}
    common = _common_rows(parsers)
    lines = ["# Commands and settings", "", GENERATED, "", _SESSION]
    for heading, names in GROUPS.items():
        lines += ["", f"| {heading} | |", "|---|---|"]
        lines += [f"| [`tradetui {name}`](#tradetui-{name}) | {summaries[f'tradetui {name}']} |" for name in names]
    for parser in parsers:
        if not _is_benchmark(parser):
            lines += _section(parser, common)
        if parser.prog == _BENCH:
            lines += ["", _SEE_BENCHMARKS]
    lines += ["", "## Common flags", "", *_ARGUMENTS_HEADER, *common]
    flags = argparse.ArgumentParser(add_help=False)
    add_settings_flags(flags)
    lines += ["", "## Flags for settings", "", _SETTINGS_FLAGS, "", _flag_list(flags._actions)]
    lines += ["", "## Settings", "", _SETTINGS, "", "| setting | default | |", "|---|---|---|"]
    for name, field in Settings.model_fields.items():
        if name in RETIRED_SETTINGS:
            continue
        default = "empty" if field.default == "" else f"`{field.default!s}`"
        if name in STRATEGY_DEFAULTS:
            default += f"; with your own strategy, `{STRATEGY_DEFAULTS[name]}`"
        lines.append(f"| `{name}` | {default} | {_cell(field.description or '')} |")
    return "\n".join(lines).rstrip() + "\n"


def bench_page() -> str:
    """Return the Markdown reference of the subjects of `tradetui bench`."""
    parsers = list(_parsers(build_parser()))
    common = _common_rows(parsers)
    lines = ["# Benchmark commands", "", _BENCHMARKS, "", GENERATED]
    for parser in filter(_is_benchmark, parsers):
        lines += _section(parser, common, flags_page="../reference/commands.md")
    return "\n".join(lines).rstrip() + "\n"


def monitor_page() -> str:
    """Return the Markdown page of the monitor's keys, toggles, screens, spans and glossary."""
    lines = ["# The monitor", "", _MONITOR, "", GENERATED]
    lines += ["", "## Toggles", "", "| key | | baseline (`0`) | optimised (`9`) |", "|---|---|---|---|"]
    for each in KEY_GROUPS["Toggles"]:
        if each.key in FIELD_OF_KEY:
            values = f"{word_of(BASELINE, each.key)} | {word_of(OPTIMISED, each.key)}"
            lines.append(f"| `{each.key}` | {_sentence(each.text)} | {values} |")
    for title, keys in (("Presets", KEY_GROUPS["Toggles"]), *list(KEY_GROUPS.items())[1:]):
        lines += ["", f"## Keys: {title.lower()}", "", "| key | |", "|---|---|"]
        lines += [f"| `{each.key}` | {_sentence(each.text)} |" for each in keys if each.key not in FIELD_OF_KEY]
    lines += ["", "## Keys of your own", "", _OWN_KEYS, "", "| usual key | names |", "|---|---|"]
    for each in (each for keys in KEY_GROUPS.values() for each in keys if each.names):
        lines.append(f"| `{each.key}` | {' '.join(f'`{name}`' for name in each.names.split())} |")
    for number, (mode, panels) in enumerate(SCREENS.items(), 1):
        lines += ["", f"## Screen {number}: {mode}"]
        for name, text in panels:
            lines += ["", f"**{name}**: {text}"]
    lines += ["", "## On every screen", *(f"\n**{_sentence(name)[:-1]}**: {text}" for name, text in EVERYWHERE)]
    lines += ["", "## What Enter opens on a row", "", "![a span](../../screenshots/span-120x40.png)"]
    lines += [f"\n**{_sentence(name)[:-1]}**: {text}" for name, text in DETAILS]
    lines += ["", "## How figures are computed", "", _METHODS]
    lines += ["", "## Spans", "", "| span | |", "|---|---|"]
    for name, depth in zip(NAMES, DEPTH, strict=True):
        lines.append(f"| {'&emsp;' * depth}`{name}` | {_sentence(MEANING[name])} |")
    lines += ["", "## Why an order is not sent", "", _CHANGES, ""]
    lines += ["| outcome | reason | meaning | see |", "|---|---|---|---|"]
    changes = [ChangeCount(kind, reason, 0) for kind, reason in _EXPLANATIONS]
    for change in sorted(changes, key=lambda each: _OUTCOMES.index(each.word)):
        settings = ", ".join(f"`{name}`" for name in change.setting.split(", ") if name)
        lines.append(f"| {change.word} | {change.reason} | {_sentence(change.meaning)} | {settings} |")
    lines += ["", "## Glossary", "", "| word | |", "|---|---|"]
    lines += [f"| {word} | {_sentence(text)} |" for word, text in GLOSSARY]
    return "\n".join(lines) + "\n"


GENERATED = "`make docs` generates this page from the code, and a test checks that it is up to date."
_BENCH = "tradetui bench"
_BENCHMARKS = (
    "These commands measure tradetui itself. In a checkout, `python -m tests.bench --help` lists more. "
    "[Benchmarking](../internals/benchmarking.md) has their methods."
)
_SEE_BENCHMARKS = "[Benchmark commands](../internals/bench-commands.md) describes each of them."
_OUTCOMES = (CUT, *NOT_SENT, REJECTED, UNFILLED)
_CHANGES = (
    "These are all the ways in which a trade can differ from what the strategy asked for. The gateway repeats some of "
    "the nodes' checks, and then puts `gateway:` before the reason."
)
_MONITOR = "This is the help behind the key `?`. [The screens](../guides/screens.md) is a shorter guide, with pictures."
_METHODS = """\
[Measurements](measurements.md) gives the methods behind verdicts, experiments, advice and slow cycles.

**Bar close to order**: The medians cover the steps whose acknowledgement came within a second of the cycle's end.
Without any, the path ends at the decision. The exchange's clock is estimated in whole milliseconds, and lags by the
shortest network delay from the exchange, which these times therefore omit.

**Value at risk**: This is the larger of two estimates from the last 252 closes, or fewer in a short recording: the
97.5 % quantile of the one-step losses, without interpolation (the seventh largest of 251), and that of a normal
distribution fitted to them."""
_SETTINGS = (
    "Every setting can be given in a TOML file (`--config`) or as an environment variable, such as"
    f" `{ENVIRONMENT_PREFIX}NODES`. Flags override the environment, which overrides the file."
)
_SETTINGS_FLAGS = (
    "The commands that start or check a swarm share these flags. `--config FILE` reads settings from a TOML file. Each "
    "other flag overrides the [setting](#settings) of the same name, and takes its value."
)
_SESSION = (
    "`SESSION` is the directory or name of a session. Wherever a command takes the argument `[SESSION]`, you can write "
    "`--session SESSION` instead."
)
_SESSION_HELP = "directory or name of a session; "
"""The start of a session argument's help, which `_SESSION` replaces."""
_COMMON_FLAGS = ("--health", "--json", "--live", "--local", "--reason", "--trust", "--watch")
"""Flags that are described once. A command whose help for such a flag differs keeps its own row."""
_ARGUMENTS_HEADER = ("| argument | |", "|---|---|")
_OWN_KEYS = (
    "The setting `keys` binds the monitor's actions to other keys: `inject_fault=F,next_row=down n`. Bindings saved "
    "in the settings screen (`S`) apply immediately and in monitors that you open later. Screens and help show your "
    f"bindings. `{ENVIRONMENT_PREFIX}KEYS` and the `--config` file take precedence over saved bindings."
)


def _parsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield `parser` and all its subparsers, in the order in which they were added."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from _parsers(child)


def _is_benchmark(parser: argparse.ArgumentParser) -> bool:
    return parser.prog.startswith(f"{_BENCH} ")


def _section(parser: argparse.ArgumentParser, common_rows: list[str], flags_page: str = "") -> list[str]:
    """Return a command's section. `flags_page` is the page that describes the shared flags, if it is another one."""
    lines = ["", f"## {parser.prog}", "", str(parser.description), ""]
    if parser.epilog:
        lines += [f"Example: `{parser.epilog}`", ""]
    return lines + _arguments(parser, common_rows, flags_page)


def _sentence(text: str) -> str:
    text = " ".join(text.replace("%%", "%").split())
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "?")) else ".")


def _cell(text: str) -> str:
    """Make `text` safe for a table cell, which a newline or an unescaped bar would end."""
    return " ".join(text.split()).replace("|", "\\|")


def _row(action: argparse.Action) -> str:
    help_text = (action.help or "").replace("%%", "%").removeprefix(_SESSION_HELP)
    return f"| `{_cell(_usage(action))}` | {_cell(help_text + _default(action))} |"


def _common_rows(parsers: Iterable[argparse.ArgumentParser]) -> list[str]:
    """Return the most frequent table row of each flag in `_COMMON_FLAGS`."""
    actions = [action for parser in parsers for action in parser._actions]
    rows = []
    for flag in _COMMON_FLAGS:
        counts = Counter(_row(action) for action in actions if flag in action.option_strings)
        rows += [row for row, _ in counts.most_common(1)]
    return rows


def _arguments(parser: argparse.ArgumentParser, common_rows: list[str], flags_page: str) -> list[str]:
    """Return the table of a command's arguments, with links in place of the settings flags and `common_rows`."""
    shared = [each for group in parser._action_groups if group.title == SETTINGS_GROUP for each in group._group_actions]
    has_session_argument = any(each.dest == "session" and not each.option_strings for each in parser._actions)
    rows = []
    common_flags = []
    for action in parser._actions:
        if isinstance(action, argparse._HelpAction) or action in shared:
            continue
        if has_session_argument and "--session" in action.option_strings:
            continue
        if isinstance(action, argparse._SubParsersAction):
            for heading, names in (getattr(parser, "groups", None) or {"one of": tuple(action.choices)}).items():
                rows.append(f"| {action.metavar} | {heading}: {', '.join(f'`{name}`' for name in names)} |")
            continue
        if _row(action) in common_rows:
            common_flags.append(f"`{_usage(action)}`")
        else:
            rows.append(_row(action))
    if common_flags:
        rows.append(f"| {', '.join(common_flags)} | see [common flags]({flags_page}#common-flags) |")
    if {each.dest for each in shared} >= set(SETTINGS_FLAGS):
        rows.append(f"| `--config FILE`, … | all [flags for settings]({flags_page}#flags-for-settings) |")
    elif shared:
        rows.append(f"| {_flag_list(shared)} | only these [flags for settings]({flags_page}#flags-for-settings) |")
    return [*_ARGUMENTS_HEADER, *rows] if rows else []


def _flag_list(actions: Iterable[argparse.Action]) -> str:
    """List the flags of `actions`, with all their spellings."""
    shown = [each for each in actions if each.help != argparse.SUPPRESS]
    return ", ".join(" or ".join(f"`{flag}`" for flag in each.option_strings) for each in shown)


def _usage(action: argparse.Action) -> str:
    value = action.metavar or (f"{{{','.join(map(str, action.choices))}}}" if action.choices else "")
    if not action.option_strings:
        name = str(value or action.dest)
        return f"{name}..." if action.nargs == "+" else f"[{name}]" if action.nargs == "?" else name
    flag = ", ".join(action.option_strings)
    if action.nargs == 0:
        return flag
    return f"{flag} {value or action.dest.upper()}{'...' if action.nargs == '+' else ''}"


def _default(action: argparse.Action) -> str:
    if action.default in (None, "", [], argparse.SUPPRESS) or action.nargs == 0 or "default" in (action.help or ""):
        return ""
    # The number of processors is that of the machine which writes the page.
    if action.dest in ("jobs", "processes"):
        return " (default: the number of processors)"
    value = " ".join(map(str, action.default)) if isinstance(action.default, list) else str(action.default)
    return f" (default: `{value}`)"
