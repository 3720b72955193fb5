"""The confirmation prompt that `tradetui attach` shows before it restarts a session copied from elsewhere."""

from __future__ import annotations

import shlex
import sys

from rich.console import Console

from core.model.text.plain_text import plain
from core.session.store import Session, SessionError
from core.session.trust import remember_consent, untrusted_actions


def confirm_trust(session: Session, agreed: bool, console: Console) -> None:
    """List what restarting `session` would run, and return once the user has agreed. `agreed` is `--trust`.

    Raises SessionError if the answer is no, or if there is no terminal to ask on.
    """
    actions = untrusted_actions(session)
    if not actions:
        return
    place = shlex.quote(str(session.directory))
    if not agreed and not sys.stdin.isatty():
        # Omit the list: the output may go to a served web page, which must not show the alert command.
        raise SessionError(
            f"{session.directory.name} is not a trusted session, and restarting it would run code or contact "
            f"addresses that it names; run `tradetui attach {place}` in a terminal to review them"
        )
    lines = [f"{session.directory} is not a trusted session. Restarting it would, with your permissions:"]
    lines += [f"  - {action.text}" for action in actions]
    for line in lines:
        console.print(plain(line), soft_wrap=True)
    if not agreed and not _says_yes():
        raise SessionError(
            f"the session was not trusted, so nothing was started; `tradetui replay {place}` shows the session "
            "without running it"
        )
    try:
        remember_consent(session, actions)
    except OSError as error:
        console.print(
            f"your confirmation of the session could not be saved, so you will be asked again: {error}", style="yellow"
        )


def _says_yes() -> bool:
    try:
        return input("Trust this session and restart it? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False
