"""Real ssh between hosts, with keys that exist only in the sandbox."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path
from shutil import which

from tests.support.hosts.host import CommandError, Host
from tests.support.hosts.network import inside, run

SSH_TOOLS = ("bash", "ssh", "ssh-keygen", "sshd")
FOLDER = Path("/run/ssh-of-tests")
CLIENT = f"""#!/bin/sh
echo "$1" >> {FOLDER}/logins
exec {{ssh}} -F none -i {FOLDER}/user -o IdentitiesOnly=yes -o IdentityAgent=none -o BatchMode=yes \\
  -o UserKnownHostsFile={FOLDER}/known -o GlobalKnownHostsFile=none -o KexAlgorithms=curve25519-sha256 "$@"
"""
SERVER = f"""
HostKey {FOLDER}/host
AuthorizedKeysFile {FOLDER}/user.pub
AuthenticationMethods publickey
PermitUserRC no
StrictModes no
PidFile none
ForceCommand cd "$HOME" && eval "$SSH_ORIGINAL_COMMAND"
"""


class Ssh:
    """Shells on hosts. Here `tradetui` is the installed script, and `ssh HOST` logs in to every host that is served."""

    def __init__(self) -> None:
        (FOLDER / "bin").mkdir(parents=True)
        Path("/run/sshd").mkdir(mode=0o755)
        for name in ("user", "host"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", FOLDER / name)
        (FOLDER / "known").write_bytes(b"* " + (FOLDER / "host.pub").read_bytes())
        (FOLDER / "server").write_text(SERVER, encoding="utf-8")
        (FOLDER / "bin" / "ssh").write_text(CLIENT.format(ssh=which("ssh")), encoding="utf-8")
        (FOLDER / "bin" / "ssh").chmod(0o755)
        self._sshd = which("sshd")
        self._path = os.pathsep.join([str(FOLDER / "bin"), str(Path(sys.executable).parent), os.defpath])

    def serve(self, host: Host) -> None:
        """Start the host's ssh server. It listens when this returns."""
        variables = " ".join(f'"{name}={value}"' for name, value in self._environment(host).items())
        options = ("-f", FOLDER / "server", "-o", f"ListenAddress {host.address}", "-o", f"SetEnv {variables}")
        run(
            *inside(host.name),
            "unshare",
            "--uts",
            "sh",
            "-c",
            'hostname "$0" && exec "$@"',
            host.name,
            self._sshd,
            *options,
        )

    def logins(self) -> Counter[str]:
        """Return the number of commands that ssh has run on each host."""
        return Counter((FOLDER / "logins").read_text(encoding="utf-8").split())

    async def shell(self, host: Host, script: str) -> str:
        """Run a script as a user on `host` would, and return all that it prints. Raises CommandError."""
        command = (*inside(host.name), "bash", "-e", "-o", "pipefail", "-c", script)
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=host.home,
            env=self._environment(host),
        )
        output = (await process.communicate())[0].decode()
        text = f"{script} on {host.name}: exit code {process.returncode}\n{output}"
        host.note(text)
        if process.returncode:
            raise CommandError(text)
        return output

    def _environment(self, host: Host) -> dict[str, str]:
        return host.environment | {"PATH": self._path, "LANG": "C.UTF-8", "COLUMNS": "200"}


def pull_the_plug(host: Host) -> None:
    """Stop every process in the host's network namespace at once, and kill it."""
    listed = subprocess.run(["ip", "netns", "pids", host.name], capture_output=True, text=True, check=True)
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in listed.stdout.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), number)
