"""`tradetui service`: writes a systemd unit for each of this host's processes."""

from __future__ import annotations

import argparse
import shlex
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.hosts.permit import add_permit_flag, take_permit
from core.commands.session_argument import NEWEST, add_session_argument, newest_session
from core.session.process.consoles import remarks
from core.session.settings import ConfigError

if TYPE_CHECKING:
    from core.session.store import Session

SYSTEM_UNITS = Path("/etc/systemd/system")


def add_service_command(commands: Commands) -> None:
    service = add_command(
        commands,
        "service",
        "write systemd units that run this host's processes of a session",
        example="tradetui service desk --output units",
    )
    add_session_argument(service, NEWEST)
    either = service.add_mutually_exclusive_group()
    either.add_argument("--start", action="store_true", help="also enable the units, and start or restart them")
    either.add_argument(
        "--output", type=Path, default=SYSTEM_UNITS, metavar="DIR", help=f"write the units here, not to {SYSTEM_UNITS}"
    )
    service.add_argument(
        "--health",
        metavar="HOST:PORT",
        help="serve /healthz and /readyz: the first member at this port, each further one at the next port",
    )
    add_permit_flag(service)
    service.set_defaults(run=_service)


def _service(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.launch.units import unit_name, unit_text
    from core.commands.restart import check_runnable
    from core.session.hosts.health import health_address
    from net.transport.loopback import host_port

    session = newest_session(arguments.session, console)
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
    _, processes = check_runnable(session, live=False)
    members = [name for name in processes if name != "venue"]
    if host and not 0 < port <= 65_536 - len(members):
        raise ConfigError(f"--health {arguments.health}: the port must be from 1 to {65_536 - len(members)}")
    health = {name: host_port(host, port + offset) for offset, name in enumerate(members) if host}
    units = {}
    for name in processes:
        after = ["venue"] if name.startswith("gateway") and "venue" in processes else []
        gpu = name.startswith("node") and session.settings().gpu
        units[name] = unit_text(directory, name, _command(session, name, health.get(name)), user, after, gpu=gpu)
    for name, text in units.items():
        path = arguments.output / unit_name(directory, name)
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        except PermissionError:
            raise ConfigError(f"cannot write {path}; run `sudo tradetui service {place}`, or use --output") from None
        routes = f"\thttp://{health[name]}/readyz" if name in health else ""
        console.file.write(f"{path}{routes}\n")
    names = [unit_name(directory, name) for name in units]
    if arguments.start:
        return _start_units(names)
    hint = f"nothing was started; with the units in {SYSTEM_UNITS}, run: systemctl enable --now {' '.join(names)}"
    remarks(console).print(hint, soft_wrap=True)
    return 0


def _command(session: Session, name: str, health: str | None) -> list[str]:
    from core.commands.launch.host import own_address
    from core.session.process.module_command import module_command

    role, _, number = name.partition("-")
    flags = {"--session": str(session.directory), "--id": number, "--listen": own_address(session, name)}
    words = [word for flag, value in (flags | {"--health": health}).items() if value for word in (flag, value)]
    return module_command("tui.entry", role, *words)


def _start_units(names: list[str]) -> int:
    """Enable and restart the systemd units. Return 0 once all are ready, or 1 if systemctl fails."""
    for words in (["daemon-reload"], ["enable", *names], ["restart", *names]):
        try:
            if subprocess.run(["systemctl", *words], check=False).returncode:
                return 1
        except FileNotFoundError:
            raise ConfigError("systemctl was not found; on a host without systemd, use `tradetui start`") from None
    return 0
