"""`tradetui help [COMMAND ...]`, `tradetui help commands` and `tradetui help settings`."""

from __future__ import annotations

import argparse
from difflib import get_close_matches
from functools import partial

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.settings_flags import add_settings_flags
from core.commands.usage.overview import GROUPS, help_row
from core.commands.usage.setting_groups import grouped_settings
from core.runtime.settings import ENVIRONMENT_PREFIX, ConfigError, Settings


def add_help_command(commands: Commands, whole: argparse.ArgumentParser) -> None:
    """Add `tradetui help`, which explains the commands of the parser `whole`."""
    parser = add_command(
        commands, "help", "explain a command, or list all commands or settings", example="tradetui help bench quic"
    )
    parser.add_argument(
        "topic", nargs="*", metavar="TOPIC", help="a command such as `bench quic`, or `commands` or `settings`"
    )
    parser.set_defaults(run=partial(_help, whole, commands))


def _help(whole: argparse.ArgumentParser, commands: Commands, arguments: argparse.Namespace, console: Console) -> int:
    if get_close_matches(" ".join(arguments.topic), ["settings"], cutoff=0.8):
        console.out(_settings_help())
        return 0
    if get_close_matches(" ".join(arguments.topic), ["commands"], cutoff=0.8):
        console.out(_commands_help(commands))
        return 0
    whole.parse_args([*arguments.topic, "--help"])  # prints and exits, unless the command takes the flag as a value
    raise ConfigError(f"there is no help on {' '.join(arguments.topic)!r}; try `tradetui help {arguments.topic[0]}`")


def _commands_help(commands: Commands) -> str:
    # argparse's help texts are format strings.
    texts = {action.dest: str(action.help).replace("%%", "%") for action in commands._get_subactions()}
    lines = [help_row("", "`tradetui help COMMAND` explains a command and its options.", 0)]
    for heading, names in GROUPS.items():
        lines += ["", f"{heading}:"]
        lines += [help_row(name, texts[name], 14) for name in names]
    return "\n".join(lines)


def _settings_help() -> str:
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
        lines += ["", f"{heading}:"]
        for name in names:
            field = Settings.model_fields[name]
            default = "" if field.default == "" else f" Default: {field.default}."
            lines.append(help_row(flags.get(name, name), f"{field.description}{default}"))
    return "\n".join(lines)
