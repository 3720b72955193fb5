"""`tradetui service`: writes a systemd unit for each of this host's processes."""

from __future__ import annotations

import argparse
import contextlib
import os
import pwd
import shlex
import subprocess
from pathlib import Path

from rich.console import Console

from core.commands.hosts.permit import take_permit
from core.commands.launch.host import own_address
from core.commands.launch.installed_units import units_of
from core.commands.launch.units import swarm_name, unit_name, unit_text
from core.commands.restart import check_runnable
from core.commands.session_argument import bot_chain, newest_session
from core.exchanges.connectors.live_permit import pass_permit_on
from core.session.home import SYSTEM_UNITS, home_directory
from core.session.hosts.health import health_address
from core.session.process.consoles import remarks
from core.session.process.module_command import module_command
from core.session.settings import ConfigError
from core.session.store import Session
from core.session.store.finding import is_bot
from core.session.store.lineage import chain_from
from net.transport.loopback import host_port


def run_service(arguments: argparse.Namespace, console: Console) -> int:
    chain = bot_chain(newest_session(arguments.session, console), console)
    session = chain[-1]
    directory, place = session.directory, shlex.quote(str(session.directory))
    user = directory.stat().st_uid
    if user == 0:
        raise ConfigError(
            f"{directory} belongs to root, and the units run as its owner; create or join the session as an "
            "unprivileged user, or move it to such a user with `mv` and `chown -R`"
        )
    if arguments.start and session.running() is not None:
        raise ConfigError(f"the session already runs under tradetui's own supervisor; run `tradetui stop {place}`")
    host, port = health_address(arguments.health) if arguments.health else ("", 0)
    take_permit(session, arguments.permit)
    earlier = units_of(session, arguments.output)
    for each in (chain, *(chain_from(unit.session) for unit in earlier)):
        pass_permit_on(each)
    _, processes = check_runnable(session, live=False)
    members = [name for name in processes if name != "venue"]
    if host and not 0 < port <= 65_536 - len(members):
        raise ConfigError(f"--health {arguments.health}: the port must be from 1 to {65_536 - len(members)}")
    health = {name: host_port(host, port + offset) for offset, name in enumerate(members) if host}
    # A second set of units would run each process twice, and would lack the first set's variables and overrides.
    swarm = next((unit.swarm for unit in earlier or units_of(session)), swarm_name(directory))
    home = _home_of_successors(session, user)
    units = {}
    for name in processes:
        after = ["venue"] if name.startswith("gateway") and "venue" in processes else []
        gpu = name.startswith("node") and session.settings().gpu
        command = _command(session, name, health.get(name))
        units[name] = unit_text(swarm, directory, name, command=command, user=user, after=after, gpu=gpu, home=home)
    for name, text in units.items():
        path = arguments.output / unit_name(swarm, name)
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        except PermissionError:
            raise ConfigError(f"cannot write {path}; run `sudo tradetui service {place}`, or use --output") from None
        routes = f"\thttp://{health[name]}/readyz" if name in health else ""
        console.file.write(f"{path}{routes}\n")
    names = [unit_name(swarm, name) for name in units]
    surplus = [unit.file for unit in earlier if unit.file.name not in names]
    if arguments.start and surplus and not _systemctl("disable", "--now", *(file.name for file in surplus)):
        return 1
    for file in surplus:
        file.unlink()
        remarks(console).print(f"removed {file}, which the session does not need", soft_wrap=True)
    if arguments.start:
        is_started = _systemctl("daemon-reload") and _systemctl("enable", *names) and _systemctl("restart", *names)
        return 0 if is_started else 1
    hint = f"nothing was started; with the units in {SYSTEM_UNITS}, run: systemctl enable --now {' '.join(names)}"
    remarks(console).print(hint, soft_wrap=True)
    return 0


def _home_of_successors(session: Session, user: int) -> Path | None:
    """Return the `TRADETUI_HOME` of the session's owner; None if no session can take over from this one."""
    if not is_bot(session) or session.is_spread():
        return None
    if user == os.getuid() or os.environ.get("TRADETUI_HOME"):
        return home_directory()
    # `sudo` has dropped the owner's variables.
    parent = session.directory.parent
    if parent.name == "sessions" and (parent.parent / "registry").is_dir():
        return parent.parent
    with contextlib.suppress(KeyError):
        return Path(pwd.getpwuid(user).pw_dir, ".local/state/tradetui").resolve()
    return None


def _command(session: Session, name: str, health: str | None) -> list[str]:
    role, _, number = name.partition("-")
    flags = {"--session": str(session.directory), "--id": number, "--listen": own_address(session, name)}
    words = [word for flag, value in (flags | {"--health": health}).items() if value for word in (flag, value)]
    return module_command("tui.entry", role, *words)


def _systemctl(*words: str) -> bool:
    """Run systemctl, and return whether it succeeded. A restart returns once all of its units are ready."""
    try:
        return subprocess.run(["systemctl", *words], check=False).returncode == 0
    except FileNotFoundError:
        raise ConfigError("systemctl was not found; on a host without systemd, use `tradetui start`") from None
