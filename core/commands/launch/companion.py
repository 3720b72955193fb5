"""Starts a recorder next to a node or gateway of a multi-host swarm that was set up without `tradetui join`.

Such a swarm has no recorder among its members, so its `on_alert` would otherwise never be used.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Iterator

from core.session.hosts.systemd import is_service
from core.session.process.module_command import environment_of, module_command
from core.session.store import Session


@contextlib.contextmanager
def recorder_beside(name: str, session: Session) -> Iterator[None]:
    """Run a recorder during the block, so that a node or gateway started by hand in a multi-host swarm sends alerts.

    This happens only if `on_alert` is set, this host has exactly one observer key, and no recorder runs yet.
    """
    with contextlib.ExitStack() as stack:
        if name.startswith(("node", "gateway")) and not (is_service() or session.is_joined) and session.is_spread():
            _start(session, stack)
        yield


def _start(session: Session, stack: contextlib.ExitStack) -> None:
    if not session.settings().on_alert:
        return
    # Several keys suggest a full copy of the session, whose keys other hosts would use at the same time.
    if len(list((session.directory / "keys").glob("observer-*.key"))) != 1:
        print("on_alert is set, but only a recorder sends alerts; run `tradetui recorder` on a host", file=sys.stderr)
        return
    from core.observe.recorder.notify.files import try_lock

    if (first := try_lock(session, "companion")) is None:
        return
    stack.enter_context(first)
    if (unused := try_lock(session)) is None:
        return
    unused.close()
    print("starting a recorder for on_alert, with this host's observer key", file=sys.stderr)
    command = module_command("core.commands.launch.process", "recorder", str(session.directory))
    # The recorder exits when its standard input closes, which also happens if this process is killed.
    stack.enter_context(
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env=environment_of("recorder"))
    )
