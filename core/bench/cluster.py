"""Starts, controls and stops a benchmark's processes on loopback, with their keys and roster.

A command is one line of JSON on a process's standard input; the response is one line of JSON on its standard output.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from core.runtime.module_command import ONE_THREAD, module_command
from core.runtime.session import free_udp_ports
from net.identity import Identity, Roster, RosterEntry
from net.transport.loopback import loopback

ANSWER_TIMEOUT_S: Final = 180.0
_LINE_BYTES_MAX: Final = 1 << 24


class ClusterError(RuntimeError):
    """A benchmark process failed. The message names the node, and quotes its error output if it exited or hung."""


class Cluster:
    """A group of processes that run the same module, each with a node number, a key and a UDP port."""

    def __init__(self, folder: Path, nodes: int, module: str, others: tuple[RosterEntry, ...] = ()) -> None:
        """Create `folder` with keys for `nodes` nodes, and a roster that lists them and `others`."""
        self.folder = folder
        self._module = module
        self._processes: dict[int, asyncio.subprocess.Process] = {}
        self._turns: dict[int, asyncio.Lock] = {}
        folder.mkdir(parents=True, exist_ok=True)
        entries = []
        for node, port in enumerate(free_udp_ports(nodes)):
            key = Identity.load_or_create(folder / "keys" / f"node-{node}.key", node).public_key
            entries.append(RosterEntry(node, f"node-{node}", "node", key, (loopback(), port)))
        self.roster = Roster([*entries, *others])
        self.roster.save(folder / "roster.toml")

    async def start_process(self, node: int, *words: str) -> None:
        """Start `node` with the arguments FOLDER NODE and `words`. Raises ClusterError if it does not become ready."""
        with (self.folder / f"node-{node}.err").open("ab") as errors:
            self._processes[node] = await asyncio.create_subprocess_exec(
                *module_command(self._module, str(self.folder), str(node), *words),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=errors,
                env=os.environ | ONE_THREAD,
                limit=_LINE_BYTES_MAX,
            )
        self._turns[node] = asyncio.Lock()
        async with self._turns[node]:
            await self._read(node, ANSWER_TIMEOUT_S)

    async def ask(self, node: int, timeout_s: float = ANSWER_TIMEOUT_S, **command: Any) -> dict[str, Any]:
        """Send a command and return the response. Raises ClusterError on an error response, exit or timeout."""
        process = self._processes[node]
        assert process.stdin is not None
        async with self._turns[node]:
            try:
                process.stdin.write(json.dumps(command).encode() + b"\n")
                await process.stdin.drain()
            except (BrokenPipeError, ConnectionResetError) as error:
                raise ClusterError(f"the process of node {node} has exited{self._last_words(node)}") from error
            reply = await self._read(node, timeout_s)
        if "error" in reply:
            raise ClusterError(f"node {node}: {reply['error']}")
        return reply

    async def _read(self, node: int, timeout_s: float) -> dict[str, Any]:
        stdout = self._processes[node].stdout
        assert stdout is not None
        try:
            async with asyncio.timeout(timeout_s):
                line = await stdout.readline()
        except TimeoutError as error:
            raise ClusterError(f"node {node}: no response within {timeout_s:g} s{self._last_words(node)}") from error
        if not line:
            raise ClusterError(f"the process of node {node} has exited{self._last_words(node)}")
        reply: dict[str, Any] = json.loads(line)
        return reply

    def _last_words(self, node: int) -> str:
        words = (self.folder / f"node-{node}.err").read_text(errors="replace", encoding="utf-8").strip().splitlines()
        return f": {words[-1][:300]}" if words else ""

    async def kill(self, node: int) -> None:
        """Send SIGKILL to the node's process and wait for it to exit."""
        process = self._processes[node]
        if process.returncode is None:
            process.kill()
        await process.wait()

    async def stop(self, node: int) -> None:
        """Stop a process gracefully by closing its standard input; kill it if it still runs after 5 s."""
        stdin = self._processes[node].stdin
        assert stdin is not None
        stdin.close()
        try:
            async with asyncio.timeout(5):
                await self._processes[node].wait()
        except TimeoutError:
            await self.kill(node)


async def answer_commands(answer: Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]) -> None:
    """Run in a benchmark process: report readiness, then respond to commands until standard input closes."""
    reader = asyncio.StreamReader(limit=_LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    print(json.dumps({"ready": os.getpid()}), flush=True)
    while line := await reader.readline():
        try:
            reply = await answer(json.loads(line))
        except (ValueError, RuntimeError, TimeoutError) as error:
            reply = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(reply), flush=True)
