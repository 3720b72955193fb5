"""An argparse parser with one-line errors, suggestions for mistyped commands and flags, and grouped help."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from itertools import takewhile
from typing import Any, NoReturn

from core.commands.settings_flags import SETTINGS_FLAGS, SETTINGS_GROUP
from core.commands.usage.overview import help_row, overview
from core.model.text.masking import mask_text
from core.model.text.plain_text import without_controls
from net.bounded import shorten


class CommandParser(argparse.ArgumentParser):
    """The parser of `tradetui` and of each of its subcommands."""

    groups: Mapping[str, Sequence[str]] = {}
    """Subcommands by the heading under which the help lists them. By default they share one heading."""
    moved: Mapping[str, str] = {}
    """Where to find each former subcommand, as an error message."""
    is_top_level = False
    _words: Sequence[str] = ()
    _suggestion = ""
    """The correction that the next error message offers; empty if there is none."""

    def parse_known_args(self, args: Iterable[str] | None = None, namespace: Any = None) -> Any:
        """Parse like argparse, but report an unknown flag before any missing argument."""
        self._suggestion = ""
        words = self._words = sys.argv[1:] if args is None else list(args)
        commands = self._children()
        for word in takewhile(lambda word: word != "--" and word not in commands, words):
            if word in self.moved:
                self.exit(2, f"{self.prog}: {self.moved[word]}\n")
            name = word.partition("=")[0]
            known = self._option_string_actions
            if name.startswith("--") and " " not in name and not any(flag.startswith(name) for flag in known):
                self._suggestion = _nearest(name, known)
                self.error(f"there is no {name}")
        return super().parse_known_args(words, namespace)

    def _get_option_tuples(self, option_string: str) -> Any:
        """Match an abbreviated flag. If it is ambiguous here but fits a flag of the subcommand, let that parse it."""
        found = super()._get_option_tuples(option_string)
        chosen = (parser for name, parser in self._children().items() if name in self._words)
        flags = (flag for parser in chosen for flag in parser._option_string_actions)
        return [] if len(found) > 1 and any(flag.startswith(option_string) for flag in flags) else found

    def error(self, message: str) -> NoReturn:
        """Print a one-line error and exit with code 2."""
        hint = f"did you mean {self._suggestion}?" if self._suggestion else f"see `{self.prog} --help`"
        message = shorten(mask_text(without_controls(message)), 1_000)  # It may quote the user's arguments.
        self.exit(2, f"{self.prog}: {message}; {hint}\n")

    def _print_message(self, message: str, file: Any = None) -> None:
        """Print like argparse, but do not ignore a failure to write the help or the version."""
        if file is sys.stdout:
            file.write(message)
        else:
            super()._print_message(message, file)

    def format_help(self) -> str:
        """Format what the command does, an example, its own arguments, and a pointer to the settings that it takes."""
        if self.is_top_level:
            return overview()
        settings = [a for group in self._action_groups if group.title == SETTINGS_GROUP for a in group._group_actions]
        formatter = self._get_formatter()
        formatter.add_usage(
            self.usage, [a for a in self._actions if a not in settings], self._mutually_exclusive_groups
        )
        for action in self._commands():
            helps = {each.dest: each for each in action._get_subactions()}
            for heading, names in (self.groups or {"commands": tuple(helps)}).items():
                formatter.start_section(heading)
                formatter.add_arguments([helps[name] for name in names])
                formatter.end_section()
        hidden = [*settings, *self._commands()]
        for group in self._action_groups:
            formatter.start_section(group.title)
            formatter.add_text(group.description)
            formatter.add_arguments([action for action in group._group_actions if action not in hidden])
            formatter.end_section()
        parts = [
            help_row("", self.description or "", 0),
            f"example:\n  {self.epilog}",
            formatter.format_help().rstrip(),
        ]
        if settings:
            parts.append(help_row("", _settings_pointer(settings), 0))
        return "\n\n".join(parts) + "\n"

    def _commands(self) -> list[argparse._SubParsersAction[Any]]:
        return [action for action in self._actions if isinstance(action, argparse._SubParsersAction)]

    def _children(self) -> dict[str, CommandParser]:
        return {name: parser for action in self._commands() for name, parser in action.choices.items()}

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        names = [str(choice) for choice in action.choices]
        self._suggestion = _nearest(str(value), names)
        hint = "" if self._suggestion else f"; there are {', '.join(names)}"
        if isinstance(action, argparse._SubParsersAction):
            raise argparse.ArgumentError(None, f"there is no {str(action.metavar).lower()} {value!r}{hint}")
        raise argparse.ArgumentError(action, f"there is no {value!r}{hint}")


class CommandChoice(argparse._SubParsersAction):  # type: ignore[type-arg]
    """Dispatches to a subcommand, passing on the flags that precede its name, or refusing those that it lacks.

    The top-level parser accepts the monitor's flags. With plain argparse, a subcommand would ignore them.
    """

    def __call__(self, parser: Any, namespace: argparse.Namespace, values: Any, option_string: Any = None) -> None:
        command, depth = parser, 0
        while depth < len(values) and values[depth] in (children := command._children()):
            command, depth = children[values[depth]], depth + 1
        moved, applies = [], False
        for word in parser._words[: -len(values)]:
            if word.startswith("--") and word != "--":
                name = word.partition("=")[0]  # It may be an abbreviation.
                flag = min(
                    (each for each in parser._option_string_actions if each.startswith(name)), key=len, default=name
                )
                applies = flag in command._option_string_actions
                if not applies and values[0] != "attach":  # `attach` reads all of the monitor's flags.
                    command.error(f"{flag} does not apply to this command")
            if applies and word != "--":
                moved.append(word)
        super().__call__(parser, namespace, [*values[:depth], *moved, *values[depth:]], option_string)


def _settings_pointer(settings: Sequence[argparse.Action]) -> str:
    """Say where the flags `settings` are explained. Name them if the command takes only some settings as flags."""
    flags = [action for action in settings if action.dest != "config"]
    if {action.dest for action in flags} >= set(SETTINGS_FLAGS):
        taken = "as flags such as --data, --strategy and --toggles"
    else:
        taken = f"as the flags {', '.join(action.option_strings[0] for action in flags)}"
    return f"This command also takes settings, from a file with --config FILE or {taken}. See `tradetui help settings`."


def _nearest(word: str, known: Iterable[str]) -> str:
    return next(iter(get_close_matches(word, list(known), 1)), "")
