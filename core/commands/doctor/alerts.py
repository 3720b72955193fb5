"""`tradetui doctor --alert`: sends a test message and a heartbeat the way that the recorder does."""

from __future__ import annotations

import asyncio
import time

from rich.console import Console

from core.commands.session_argument import newest_session, session_directory
from core.commands.trust import confirm_trust
from core.model.records import Severity
from core.observe.recorder.notify.ledger import Entry
from core.observe.recorder.notify.sender import alert_body, deliver, is_web_address
from core.observe.recorder.notify.webhooks import format_of, send_heartbeat
from core.session.process.consoles import print_error
from core.session.settings import ConfigError, Settings, shown_value
from core.session.store import sessions_root


def check_alerts(settings: Settings, named: str, console: Console, *, has_file: bool = False) -> bool:
    """Send a test alert, and a heartbeat if `heartbeat_url` is set. Return whether the receivers accepted them.

    If `named` names a session, that session's settings are used. Otherwise the newest session's are used if `settings`
    lack `on_alert` and do not come from a file that the user named (`has_file`). Raises ConfigError if `on_alert` is
    not set.
    """
    name = "doctor"
    if named or (not settings.on_alert and not has_file and any(sessions_root().glob("*/session.toml"))):
        session = newest_session(session_directory(named) if named else None, console)
        confirm_trust(session, False, console)  # Its on_alert may be somebody else's command.
        settings, name = session.settings(), session.directory.name
    heartbeat_passed = not settings.heartbeat_url or _check_heartbeat(settings.heartbeat_url, console)
    return _check_message(settings, name, console) and heartbeat_passed


def _check_heartbeat(url: str, console: Console) -> bool:
    if failure := asyncio.run(send_heartbeat(url)).explanation:
        print_error(f"the test heartbeat failed: {failure}; check heartbeat_url", console)
        return False
    text = f"{shown_value('heartbeat_url', url)} accepted a heartbeat; it should notify you if no swarm sends the next"
    console.print(text)
    return True


def _check_message(settings: Settings, name: str, console: Console) -> bool:
    target = settings.on_alert
    if not target:
        raise ConfigError("on_alert is not set, so no alert is sent; set it to a webhook URL or a command")
    text = "this is a test of on_alert; nothing needs your attention"
    body = alert_body(name, "test", Entry(time.time_ns() // 1_000_000, Severity.INFO, text, int(time.time())))
    if failure := asyncio.run(deliver(target, body, settings.alert_format)).explanation:
        print_error(f"the test message was not delivered: {failure}", console)
        return False
    receiver = "the command of on_alert"
    if is_web_address(target):
        receiver = f"{shown_value('on_alert', target)} (format {format_of(target, settings.alert_format)})"
    console.print(f"{receiver} accepted the test message; check that you received it")
    return True
