"""Reads the systemd units that `tradetui service` has written, to tell whether they can run a bot's newest session."""

from __future__ import annotations

import contextlib
import shlex
from dataclasses import dataclass
from pathlib import Path

from core.commands.launch.host import host_processes
from core.session.home import SYSTEM_UNITS
from core.session.store import Session
from core.session.store.lineage import leads_to
from net.bounded import MIB, read_text


@dataclass(frozen=True, slots=True)
class InstalledUnit:
    file: Path
    process: str
    session: Session
    """The session that the unit names. It runs the newest session of that bot."""
    writable: tuple[Path, ...]
    has_devices: bool

    @property
    def swarm(self) -> str:
        """The name that the units of one bot share."""
        return self.file.name.removeprefix("tradetui-").removesuffix(f"-{self.process}.service")


def units_of(session: Session, folder: Path | None = None) -> list[InstalledUnit]:
    """Return the units in `folder`, by default the system's, that name `session` or an earlier session of its bot."""
    units = []
    for file in sorted((folder or SYSTEM_UNITS).glob("tradetui-*.service")):
        with contextlib.suppress(OSError, ValueError, KeyError):  # `tradetui service` did not write this file.
            units.append(_read_unit(file))
    return [unit for unit in units if leads_to(unit.session, session)]


def _read_unit(file: Path) -> InstalledUnit:
    lines = read_text(file, MIB).replace("%%", "%").splitlines()
    values = dict(line.split("=", 1) for line in lines if "=" in line)
    (directory,) = shlex.split(values["RequiresMountsFor"])
    return InstalledUnit(
        file=file,
        process=values["SyslogIdentifier"].removeprefix("tradetui-"),
        session=Session(Path(directory)),
        writable=tuple(Path(word.removeprefix("-")) for word in shlex.split(values["ReadWritePaths"])),
        has_devices="PrivateDevices" not in values,
    )


def why_units_fail(units: list[InstalledUnit], session: Session) -> str:
    """Return why `units` could not run `session`, with the remedy; empty if they can, or if there are none."""
    if not units:
        return ""
    settings = session.settings()
    installed = {unit.process for unit in units}
    if not all(any(map(session.directory.is_relative_to, unit.writable)) for unit in units):
        reason = "they may not write to its folder"
    elif missing := [name for name in host_processes(session, settings) if name not in installed]:
        reason = f"there is none for {', '.join(missing)}"
    elif settings.gpu and not all(unit.has_devices for unit in units if unit.process.startswith("node")):
        reason = "they may not open the GPU"
    else:
        return ""
    place = shlex.quote(str(session.directory))
    return (
        f"after a reboot, systemd's units cannot run this session, because {reason}; run `tradetui stop`, and then "
        f"`sudo tradetui service {place} --start`"
    )
