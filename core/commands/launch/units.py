"""Builds the systemd units of a host's processes. No I/O."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from core.session.hosts.systemd import EXIT_NEEDS_REPAIR
from core.session.process.module_command import ONE_THREAD
from core.session.process.process_care import EXIT_STOPPED
from core.session.settings import ConfigError

WATCHDOG_S: Final = 30

_UNIT: Final = """\
# Written by `tradetui service`, which replaces this file. Make changes with `systemctl edit`.
[Unit]
Description=tradetui {process} of {swarm}
Wants=network-online.target{modules}
After=network-online.target time-sync.target{modules}{after}
RequiresMountsFor={directory}
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart={command}
User={user}
Environment={environment} XDG_CACHE_HOME=%C/tradetui-{user}
EnvironmentFile=-/etc/tradetui/{swarm}/{process}.env
SyslogIdentifier=tradetui-{process}
StandardOutput=journal
StandardError=journal

WatchdogSec={watchdog_s}
TimeoutStartSec=600
TimeoutStopSec=60
KillMode=mixed
Restart=always
RestartSec=2
# {repair}: damaged files or bad settings. {stopped}: an operator ran `tradetui stop`.
RestartPreventExitStatus={repair} {stopped}
SuccessExitStatus={stopped}

ReadWritePaths={writable}
CacheDirectory=tradetui-{user}
UMask=0077
LimitCORE=0
ProtectSystem=strict
ProtectHome=read-only
PrivateTmp={private_tmp}
{devices}
NoNewPrivileges=yes
CapabilityBoundingSet=
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"""

_NO_DEVICES: Final = "PrivateDevices=yes"
_GPU_DEVICES: Final = """\
DevicePolicy=closed
DeviceAllow=char-nvidia* rw
# CUDA would create its device files on first use, which NoNewPrivileges prevents.
ExecStartPre=-+nvidia-modprobe --unified-memory --create-nvidia-device-file=0"""
_GPU_MODULES: Final = " modprobe@nvidia_uvm.service"
"""`DeviceAllow` covers only the drivers that are loaded when the unit starts."""


def unit_name(swarm: str, process: str) -> str:
    return f"tradetui-{swarm}-{process}.service"


def unit_text(
    swarm: str,
    directory: Path,
    process: str,
    *,
    command: Sequence[str],
    user: int,
    after: Sequence[str] = (),
    gpu: bool = False,
    home: Path | None = None,
) -> str:
    """Return a unit that runs `command` as the user with that id. `after` names processes that start earlier.

    With `gpu`, the process may use NVIDIA's devices. A bot's unit may also write to `home`, its owner's
    `TRADETUI_HOME`, where an edit creates the next session. Raises ConfigError for text that a unit file cannot hold.
    """
    # A private /tmp would hide a session or an installation that is kept there.
    uses_tmp = any(word.startswith(("/tmp/", "/var/tmp/")) for word in (*command, str(home)))
    # systemd expands variables in the arguments, but not in the program's path.
    words = [command[0], *(word.replace("$", "$$") for word in command[1:])]
    environment = [f"{name}={value}" for name, value in ONE_THREAD.items()]
    writable = [_quoted(str(directory))]
    if home is not None:
        environment.append(_quoted(f"TRADETUI_HOME={home}"))
        # With the hyphen, a missing folder is no error.
        writable = [_quoted(f"-{directory}"), _quoted(f"-{home}")]
    return _UNIT.format(
        process=process,
        swarm=swarm,
        after="".join(f" {unit_name(swarm, other)}" for other in after),
        directory=_quoted(str(directory)),
        command=" ".join(map(_quoted, words)),
        user=user,
        environment=" ".join(environment),
        writable=" ".join(writable),
        watchdog_s=WATCHDOG_S,
        repair=EXIT_NEEDS_REPAIR,
        stopped=EXIT_STOPPED,
        modules=_GPU_MODULES if gpu else "",
        devices=_GPU_DEVICES if gpu else _NO_DEVICES,
        private_tmp="no" if uses_tmp else "yes",
    )


def swarm_name(directory: Path) -> str:
    """Return the session's name in a form that systemd allows in unit names.

    If the name had to be altered, a hash of the original is appended to keep it unique.
    """
    name = re.sub(r"[^A-Za-z0-9_-]", "_", directory.name)[:64]
    return name if name == directory.name else f"{name}-{hashlib.sha256(os.fsencode(directory.name)).hexdigest()[:8]}"


def _quoted(word: str) -> str:
    """Quote a word so that systemd finds no separator, escape or specifier in it (systemd.syntax(7))."""
    if not word.isprintable() or "\\" in word:  # the settings differ in how they read escapes
        raise ConfigError(f"{word!r} contains a control character or backslash, which a unit cannot hold; rename it")
    return '"' + word.replace('"', '\\"').replace("%", "%%") + '"'
