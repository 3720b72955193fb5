"""`tradetui help [COMMAND ...]`, `tradetui help commands` and `tradetui help settings`."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from difflib import get_close_matches
from functools import partial

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.settings_flags import add_settings_flags
from core.commands.usage.overview import GROUPS, GROUPS_ON_REQUEST, help_row
from core.commands.usage.setting_groups import HEADINGS_ON_REQUEST, grouped_settings
from core.session.settings import ENVIRONMENT_PREFIX, ConfigError, Settings
from core.session.settings.risk_limits import STRATEGY_DEFAULTS


def add_help_command(commands: Commands, whole: argparse.ArgumentParser) -> None:
    """Add `tradetui help`, which explains the commands of the parser `whole`."""
    parser = add_command(
        commands, "help", "explain a command, or list the commands or settings", example="tradetui help settings --all"
    )
    parser.add_argument(
        "topic", nargs="*", metavar="TOPIC", help="a command such as `bench toggles`, or `commands` or `settings`"
    )
    parser.add_argument(
        "--all",
        action="store_true",
        help="also list the internal and research commands, or the settings for consensus and injected faults",
    )
    parser.set_defaults(run=partial(_help, whole, commands))


def _help(whole: argparse.ArgumentParser, commands: Commands, arguments: argparse.Namespace, console: Console) -> int:
    if get_close_matches(" ".join(arguments.topic), ["settings"], cutoff=0.8):
        console.out(_settings_help(left_out=() if arguments.all else HEADINGS_ON_REQUEST))
        return 0
    wants_all_commands = arguments.all and not arguments.topic
    if wants_all_commands or get_close_matches(" ".join(arguments.topic), ["commands"], cutoff=0.8):
        console.out(_commands_help(commands, left_out=() if arguments.all else GROUPS_ON_REQUEST))
        return 0
    whole.parse_args([*arguments.topic, "--help"])  # prints and exits, unless the command takes the flag as a value
    raise ConfigError(f"there is no help on {' '.join(arguments.topic)!r}; try `tradetui help {arguments.topic[0]}`")


def _commands_help(commands: Commands, left_out: Sequence[str]) -> str:
    # argparse's help texts are format strings.
    texts = {action.dest: str(action.help).replace("%%", "%") for action in commands._get_subactions()}
    lines = [help_row("", "`tradetui help COMMAND` explains a command and its options.", 0)]
    for heading, names in GROUPS.items():
        if heading not in left_out:
            lines += ["", f"{heading}:"]
            lines += [help_row(name, texts[name], 14) for name in names]
    if left_out:
        names = tuple(name for heading in left_out for name in GROUPS[heading])
        lines += ["", help_row("", f"`tradetui help commands --all` adds {', '.join(names)}.", 0)]
    return "\n".join(lines)


def _settings_help(left_out: Sequence[str]) -> str:
    parser = argparse.ArgumentParser(add_help=False)
    add_settings_flags(parser)
    flags = {action.dest: ", ".join(action.option_strings) for action in parser._actions}
    sources = (
        "Give a setting in a TOML file (`--config FILE`, with lines such as `starting_cash = 5000`), as an environment "
        f"variable (`{ENVIRONMENT_PREFIX}STARTING_CASH`) or, if it is shown with dashes, as a flag. Flags override the "
        "environment, which overrides the file."
    )
    lines = [help_row("", sources, 0)]
    for heading, names in grouped_settings().items():
        if heading in left_out:
            continue
        lines += ["", f"{heading}:"]
        for name in names:
            field = Settings.model_fields[name]
            own = f"; with your own strategy, {STRATEGY_DEFAULTS[name]}" if name in STRATEGY_DEFAULTS else ""
            default = "" if field.default == "" else f" Default: {field.default}{own}."
            lines.append(help_row(flags.get(name, name), f"{field.description}{default}"))
    if left_out:
        lines += ["", help_row("", f"`tradetui help settings --all` adds: {'; '.join(left_out)}.", 0)]
    return "\n".join(lines)
