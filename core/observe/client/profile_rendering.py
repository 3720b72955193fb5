"""Renders samples as the files of a profile, in a child process.

Rendering holds the interpreter lock for seconds. In a thread it would stall the event loop of a leader or a monitor.
The child reads a packed session or a `Gathered` from stdin, and writes the files by name to stdout, as MessagePack.
"""

from __future__ import annotations

import asyncio
import sys
import zlib
from typing import Final

import msgspec
from pyinstrument.session import Session as ProfileSession

from core.observe.client.profile.gathered import Gathered
from core.session.process.module_command import environment_of, module_command
from core.timing.rendering import render

SESSION_BYTES_MAX: Final = 512 << 20
"""Limit on the unpacked size of a sampled session. A minute of samples takes about 70 MB."""
_CYCLE: Final = "cycle"


def pack_session(session: ProfileSession) -> bytes:
    """Return the session as compressed JSON."""
    return zlib.compress(msgspec.json.encode(session.to_json()), 1)


async def render_in_child(packed: bytes) -> dict[str, bytes]:
    """Render a packed profile in a child process, and return the files by name.

    Raises ValueError if rendering fails. Cancelling kills the child.
    """
    return await _run_child(packed)


async def analyse_in_child(gathered: Gathered) -> dict[str, bytes]:
    """Return the files of a profile of the cycle, like `render_in_child`."""
    return await _run_child(msgspec.msgpack.encode(gathered), _CYCLE)


async def _run_child(packed: bytes, *arguments: str) -> dict[str, bytes]:
    pipe = asyncio.subprocess.PIPE
    command = module_command("core.observe.client.profile_rendering", *arguments)
    try:
        child = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment_of("renderer")
        )
    except OSError as error:
        raise ValueError(f"cannot start the process that renders the profile: {error}") from None
    try:
        files, errors = await child.communicate(packed)
    finally:
        if child.returncode is None:
            child.kill()
            await child.wait()
    if child.returncode:
        reason = errors.decode(errors="replace").strip().rpartition("\n")[2][:300] or f"exit code {child.returncode}"
        raise ValueError(f"cannot render the profile: {reason}")
    return msgspec.msgpack.decode(files, type=dict[str, bytes])


def _files(packed: bytes) -> dict[str, bytes]:
    if _CYCLE in sys.argv[1:]:
        from core.observe.client.profile.files import profile_files  # Only the child analyses.

        return profile_files(msgspec.msgpack.decode(packed, type=Gathered))
    unpacker = zlib.decompressobj()
    text = unpacker.decompress(packed, SESSION_BYTES_MAX)
    if not unpacker.eof:
        sys.exit(f"the samples are incomplete or larger than {SESSION_BYTES_MAX >> 20} MB")
    return render(ProfileSession.from_json(msgspec.json.decode(text)))


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.msgpack.encode(_files(sys.stdin.buffer.read())))
