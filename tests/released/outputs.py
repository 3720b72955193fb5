"""Record the JSON fields and metric names that a release produces, by running its commands and a small swarm.

Run this file with the interpreter of an installed release to write that release's snapshot:
`python outputs.py 0.2-outputs.json.xz`.
"""

from __future__ import annotations

import http.client
import json
import lzma
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

TRADETUI = str(Path(sys.executable).with_name("tradetui"))
NODES = 4
TIMEOUT_S = 150
SWEEP = 'cycles = 12\nreplicates = 2\n[settings]\ntoggles = "optimised"\n[factors]\nbatch_max = [20, 256]\n'
QUICK = {
    "verify": ["session"],
    "report": ["session"],
    "compare": ["session", "session", "--print-only"],
    "risk": ["--steps", "20"],
    "sim": ["--seeds", "1", "--family", "raft", "--events", "200", "--jobs", "1"],
}
LONG = {"experiment": ["b", "--replicates", "6", "--toggles", "optimised"], "sweep": ["sweep.toml"]}
KEYED_BY_DATA = re.compile(r"(\.cycles_under_captions|\.link_round_trip_ms|^sim .*\.counts)$")
"""Objects whose keys are not field names, but depend on what happened in the run."""


def session_outputs(folder: Path) -> dict[str, Any]:
    """Run a short session in `folder`. Return its HTTP responses and the JSON results of the quick commands."""
    subprocess.run([TRADETUI, "doctor", "--warm"], check=True, capture_output=True)  # reports need compiled kernels
    port = _free_ports()
    words = ["--cycles", "120", "--pace", "40/s", "--toggles", "optimised", "--session", "session"]
    with _start(folder, "run", words, TRADETUI_HTTP_PORT=str(port)) as process:
        try:
            pages = _pages(process, folder / "session", port)
        finally:
            result = _result(process, folder, "run")
    return pages | {"run --json": result} | command_outputs(folder, QUICK)


def command_outputs(folder: Path, commands: dict[str, list[str]]) -> dict[str, Any]:
    """Run each command in `folder`, and return the JSON results."""
    (folder / "sweep.toml").write_text(SWEEP, encoding="utf-8")
    return {f"{name} --json": _result(_start(folder, name, words), folder, name) for name, words in commands.items()}


def _start(folder: Path, command: str, words: list[str], **variables: str) -> subprocess.Popen[bytes]:
    with (folder / f"{command}.log").open("wb") as log:
        return subprocess.Popen(
            [TRADETUI, command, *words, "--json", f"{command}.json"],
            cwd=folder,
            env=os.environ | {"TRADETUI_HOME": str(folder / "home"), **variables},
            stdout=log,
            stderr=log,
        )


def _result(process: subprocess.Popen[bytes], folder: Path, command: str) -> Any:
    try:
        process.wait(TIMEOUT_S)
    finally:
        process.terminate()
    assert process.returncode == 0, (folder / f"{command}.log").read_text(encoding="utf-8")
    return json.loads((folder / f"{command}.json").read_text(encoding="utf-8"))


def _free_ports() -> int:
    """Return the first of `NODES` consecutive free ports."""
    while True:
        with ExitStack() as stack, suppress(OSError, OverflowError):
            port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            for offset in range(1, NODES):
                stack.enter_context(socket.create_server(("127.0.0.1", port + offset)))
            return port


def _pages(process: subprocess.Popen[bytes], session: Path, port: int) -> dict[str, Any]:
    """Return the three pages of every node, as soon as the swarm trades."""
    deadline = time.monotonic() + TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(OSError):
            token = (session / "keys" / "http.token").read_text(encoding="utf-8").strip()
            nodes = range(port, port + NODES)
            statuses = [json.loads(_get(node, "/status", token)) for node in nodes]
            if any(status["cycles_total"] for status in statuses):
                events = "".join(_get(node, "/events", token) for node in nodes)
                metrics = re.findall(r"^(\w+)(?:\{(\w+)=)?", _get(port, "/metrics", token), re.MULTILINE)
                return {
                    "GET /status": statuses,
                    "GET /events": [json.loads(line) for line in events.splitlines()],
                    # A refusal's counter exists only after the first refusal.
                    "GET /metrics": {name: {label: 0} if label else 0 for name, label in metrics if label != "reason"},
                }
        time.sleep(0.1)
    raise AssertionError("the nodes did not respond over HTTP")


def _get(port: int, path: str, token: str) -> str:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        assert response.status == 200, f"GET {path}: {response.status}"
        return response.read().decode()


def shape(*values: Any) -> Any:
    """Reduce JSON values to their common shape: field names and types. None stands for a shape that was not seen."""
    seen = [value for value in values if value is not None]
    if not seen:
        return None
    if all(isinstance(value, list) for value in seen):
        return [shape(*(item for value in seen for item in value))]
    if all(isinstance(value, dict) for value in seen):
        names = sorted({name for value in seen for name in value})
        return {name: shape(*(value.get(name) for value in seen)) for name in names}
    kinds = {"number" if type(value) in (int, float) else type(value).__name__ for value in seen}
    return kinds.pop() if len(kinds) == 1 else None


def shape_breaks(released: Any, current: Any, path: str) -> Iterator[str]:
    """Yield the fields that were removed or changed their type. Nulls and empty lists fit any shape."""
    if released is None or current is None or KEYED_BY_DATA.search(path):
        return
    if isinstance(released, dict) and isinstance(current, dict):
        for name, field in released.items():
            if name in current:
                yield from shape_breaks(field, current[name], f"{path}.{name}")
            else:
                yield f"{path}.{name}: removed"
    elif isinstance(released, list) and isinstance(current, list):
        yield from shape_breaks(released[0], current[0], f"{path}[]")
    elif released != current:
        yield f"{path}: type changed"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        outputs = session_outputs(Path(temporary)) | command_outputs(Path(temporary), LONG)
    Path(sys.argv[1]).write_bytes(lzma.compress(json.dumps(shape(outputs), indent=0).encode()))
