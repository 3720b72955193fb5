"""Record the JSON fields and metric names that the last release produces, by running its commands and small swarms.

See README.md for how to replace the snapshot.
"""

from __future__ import annotations

import http.client
import json
import lzma
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from .ports import free_port
from .workloads import PROFILE_FLAGS, TRADETUI, live_flags, local_exchange, require_installed, write_sources

SNAPSHOT = Path(__file__).with_name("outputs.json.xz")
NODES = 4
TIMEOUT_S = 900
"""Ends a recording that hangs. In a test, pytest's shorter timeout applies first."""
SWEEP_FILE = 'cycles = 12\nreplicates = 2\n[settings]\ntoggles = "optimised"\n[factors]\nbatch_max = [20, 256]\n'
BACKTEST = "backtest --strategy trend.py --account margin --from 2020-01-01 --until 2020-06-01"

# Each table maps a result's name to the command that writes it. Later commands read the sessions of earlier ones.
ON_A_SESSION = {
    "verify": "verify session",
    "report": "report session",
    "compare": "compare session session --print-only",
}
WITHOUT_A_SWARM = {
    "risk": "risk --steps 20",
    "sim": "sim --seeds 1 --family raft --events 200 --jobs 1",
    "backtest": BACKTEST,
    "backtest --grid": f"{BACKTEST} --grid steps=2/5 --processes 1",
    "bench": "bench toggles z --short",  # Every benchmark writes its file with the same function.
}
ON_A_PROGRAM = {
    "profile": f"profile {PROFILE_FLAGS} --session program -- {shlex.quote(sys.executable)} bot.py",
    "report (program)": "report program",
    "compare (program)": "compare program program --print-only",
}
# Without batching a cycle takes seven times the processor time, so the experiment is on serialization.
EXPERIMENT = {"experiment": "experiment s --replicates 6 --toggles optimised"}
SWEEP = {"sweep": "sweep sweep.toml"}
KEYED_BY_DATA = re.compile(
    r"(\.by_exit_reason|\.cycles_under_captions|\.link_round_trip_ms|\.slowest_cycles\[\]\.own_ms"
    r"|^sim .*\.counts|^bench .*\.settings)$"
)
"""Objects whose keys are not field names, but depend on what happened in the run."""


def session_outputs(folder: Path) -> dict[str, Any]:
    """Run a short session in `folder`. Return its HTTP responses and the JSON results of the commands that read it."""
    subprocess.run([TRADETUI, "doctor", "--warm"], check=True, capture_output=True)  # reports need compiled kernels
    port = free_port(NODES)
    command = "run --cycles 120 --pace 40/s --toggles optimised --session session"
    with _start(folder, "run", command, TRADETUI_HTTP_PORT=str(port)) as process:
        try:
            pages = _pages(process, folder, port)
            result = _result(process, folder, "run")
        finally:
            process.terminate()
    return pages | {"run --json": result} | command_outputs(folder, ON_A_SESSION)


def live_outputs(folder: Path) -> dict[str, Any]:
    """Trade on a local exchange that halts an instrument. Return the results that need a running exchange or swarm."""
    with local_exchange(_environment(folder)) as exchange:
        port, run = free_port(NODES), f"run --toggles optimised {live_flags(exchange)}"
        with _start(folder, "endless", f"{run} --cycles 100000 --gateways 2", TRADETUI_HTTP_PORT=str(port)) as process:
            try:
                _pages(process, folder, port)
                outputs = command_outputs(folder, {"exchange inject": f"exchange inject --port {exchange} halt KO"})
                outputs |= _status_with_halt(folder)
                outputs |= {f"{name} (live)": page for name, page in _pages(process, folder, port).items()}
            finally:
                process.terminate()
        commands = {
            "run (live)": f"{run} --cycles 2",
            "sessions": "sessions",
            "exchange status": f"exchange status --port {exchange}",
        }
        return outputs | command_outputs(folder, commands)


def _status_with_halt(folder: Path) -> dict[str, Any]:
    """Return the result of `tradetui status`, as soon as it lists the halted instrument."""
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        # Exit codes 1 and 3 describe the swarm, which a busy machine can leave without a leader for a moment.
        status = _result(_start(folder, "status", "status"), folder, "status", exit_codes=(0, 1, 3))
        if status["instruments"]:
            return {"status --json": status}
    raise AssertionError("tradetui status did not list the halted instrument")


def command_outputs(folder: Path, commands: dict[str, str]) -> dict[str, Any]:
    """Run each command in `folder`, and return the JSON results."""
    write_sources(folder)
    (folder / "sweep.toml").write_text(SWEEP_FILE, encoding="utf-8")
    return {f"{name} --json": _result(_start(folder, name, line), folder, name) for name, line in commands.items()}


def _environment(folder: Path) -> dict[str, str]:
    return os.environ | {"TRADETUI_HOME": str(folder / "home")}


def _start(folder: Path, name: str, command: str, **variables: str) -> subprocess.Popen[bytes]:
    ours, separator, program = command.partition(" -- ")
    with (folder / f"{name}.log").open("wb") as log:
        return subprocess.Popen(
            [TRADETUI, *ours.split(), "--json", f"{name}.json", *shlex.split(separator + program)],
            cwd=folder,
            env=_environment(folder) | variables,
            stdout=log,
            stderr=log,
        )


def _result(process: subprocess.Popen[bytes], folder: Path, name: str, exit_codes: tuple[int, ...] = (0,)) -> Any:
    try:
        process.wait(TIMEOUT_S)
    finally:
        process.terminate()
    assert process.returncode in exit_codes, (folder / f"{name}.log").read_text(encoding="utf-8")
    return json.loads((folder / f"{name}.json").read_text(encoding="utf-8"))


def _pages(process: subprocess.Popen[bytes], folder: Path, port: int) -> dict[str, Any]:
    """Return the three pages of every node, as soon as the only swarm under `folder` trades."""
    deadline = time.monotonic() + TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(OSError, StopIteration):
            token = next(folder.rglob("keys/http.token")).read_text(encoding="utf-8").strip()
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
    logs = "".join(log.read_text(encoding="utf-8") for log in folder.glob("*.log"))
    raise AssertionError(f"the nodes did not respond over HTTP\n{logs}")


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


RECORDERS: dict[str, Callable[[Path], dict[str, Any]]] = {
    "session": session_outputs,
    "live": live_outputs,
    "experiment": partial(command_outputs, commands=EXPERIMENT),
    "sweep": partial(command_outputs, commands=SWEEP),
    "program": partial(command_outputs, commands=ON_A_PROGRAM),
    "without a swarm": partial(command_outputs, commands=WITHOUT_A_SWARM),
}
"""Independent parts of a snapshot. Each takes an empty folder, and returns its outputs by name."""


def main() -> None:
    outputs: dict[str, Any] = {}
    for record in RECORDERS.values():
        with tempfile.TemporaryDirectory() as folder:
            outputs |= record(Path(folder))
    snapshot = json.dumps(shape(outputs), indent=0).encode()
    SNAPSHOT.write_bytes(lzma.compress(snapshot))


if __name__ == "__main__":
    require_installed(sys.argv[1])
    main()
