"""The design of a sweep, and the execution of one run in a child process.

The child compiles any uncached kernels, trades the cycles and writes their timings. It exits when its standard input
closes, so a killed worker leaves no swarm behind to slow down other runs.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import math
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np

from core.model.toggles import ANY_FIELD_OF_KEY, key_of
from core.session.process.module_command import module_command
from core.session.settings import ConfigError, Settings, load_settings, read_toml, shown_value
from net.bounded import shorten
from net.storage.files import PRIVATE, replace_file

TIMEOUT_S = 1_800.0


def execute(run: Run) -> dict[str, Any]:
    """Execute a run. Return its `tradetui run --json` result with host and duration; `error` is empty on success."""
    began = time.time()
    with tempfile.TemporaryDirectory(prefix="tradetui-sweep-") as folder:
        out = Path(folder) / "result.json"
        # Settings can hold secrets, and every user can read a command line. The folder has mode 0700.
        replace_file(Path(folder) / "flags.json", json.dumps(run.flags).encode(), mode=PRIVATE, durable=False)
        order = json.dumps({"cycles": run.cycles, "folder": folder, "out": str(out)})
        child = subprocess.Popen(
            module_command("core.commands.launch.sweep_run", order),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            encoding="utf-8",
        )
        told = _wait(child)
        found: dict[str, Any] = {
            "error": "" if out.exists() else told.strip()[-400:] or f"exit code {child.returncode}"
        }
        if out.exists():
            found["result"] = json.loads(out.read_text(encoding="utf-8"))
    return found | {"host": socket.gethostname(), "pid": os.getpid(), "took_s": round(time.time() - began, 1)}


def _wait(child: subprocess.Popen[str]) -> str:
    """Wait for the child and return its output. `communicate` would close its standard input, and so stop it."""
    assert child.stderr is not None
    assert child.stdin is not None
    deadline = threading.Timer(TIMEOUT_S, child.terminate)
    deadline.start()
    try:
        told = child.stderr.read()
        child.wait()
    finally:
        deadline.cancel()
        child.stdin.close()
        child.stderr.close()
    return told


def _end_with_owner() -> None:
    """Send SIGTERM to this process when its standard input closes."""

    def wait() -> None:
        while os.read(0, 1):
            pass
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=wait, daemon=True).start()


def main() -> None:
    from core.commands.launch.preflight import check_new_session
    from core.commands.launch.run import run_cycles
    from core.session.process.consoles import PlainConsole
    from core.session.process.kernel_compiling import CompilerError, all_compiled, compile_in_subprocess
    from core.strategy.trial.patience import Patience

    order = json.loads(sys.argv[1])
    _end_with_owner()
    flags = json.loads((Path(order["folder"]) / "flags.json").read_bytes())
    settings = load_settings(**flags).model_copy(update={"recording_mb_max": 0})

    async def work() -> None:
        if not all_compiled():
            await compile_in_subprocess(lambda _: None)
        await run_cycles(
            settings, order["cycles"], Path(order["out"]), Path(order["folder"]) / "session", PlainConsole(stderr=True)
        )

    try:
        if settings.strategy:
            _, readiness = check_new_session(settings, Patience())
            readiness.accept()
        asyncio.run(work())
    except ConfigError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
    except CompilerError as error:
        sys.exit(f"the kernels do not compile: {error}")


# The design of a sweep: a full factorial over toggles and settings, replicated and in random order.

RUNS_MAX = 10_000

CYCLES_MIN = 10

_KEYS = frozenset(("cycles", "replicates", "seed", "settings", "factors"))


@dataclass(frozen=True, slots=True)
class Factor:
    """A toggle or setting that a sweep varies, and the values (levels) to try. The first level is the baseline."""

    name: str
    levels: tuple[Any, ...]

    @property
    def labels(self) -> list[Any]:
        """The factor's values for display and storage, with secrets masked."""
        return [_label(self.name, level) for level in self.levels]


def _label(name: str, value: Any) -> Any:
    """Return a setting's value with its secrets masked.

    A masked value gets a 16-bit hash appended: enough to tell values apart, but too short to confirm a guess.
    """
    shown = shown_value(name, value)
    return value if shown == value else f"{shown} ({hashlib.sha256(str(value).encode()).hexdigest()[:4]})"


@dataclass(frozen=True, slots=True)
class SweepSpec:
    """The design of a sweep. `settings` apply to every run."""

    factors: tuple[Factor, ...]
    settings: dict[str, Any]
    cycles: int
    replicates: int
    seed: int

    def as_dict(self, *, masked: bool = True) -> dict[str, Any]:
        """Return the specification as JSON values. Sweeps with equal specifications can share a result file."""
        return {
            "factors": {factor.name: factor.labels if masked else list(factor.levels) for factor in self.factors},
            "settings": {name: _label(name, value) if masked else value for name, value in self.settings.items()},
            "cycles": self.cycles,
            "replicates": self.replicates,
            "seed": self.seed,
        }

    def cells(self) -> tuple[tuple[int, ...], ...]:
        """Return every combination, as the index of each factor's level. The last factor changes fastest."""
        return tuple(product(*(range(len(factor.levels)) for factor in self.factors)))


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a sweep, as plain data for a worker.

    `cell` has the index of each factor's level, and `flags` are arguments of `load_settings`.
    """

    cell: tuple[int, ...]
    replicate: int
    flags: dict[str, Any]
    cycles: int


def read_spec(path: Path) -> SweepSpec:
    """Read a sweep's specification and validate the settings of every combination. Raises ConfigError."""
    values = read_toml(path)
    unknown = set(values) - _KEYS
    if unknown:
        raise ConfigError(
            f"{path}: {shorten(', '.join(sorted(unknown)))} is unknown; expected one of {', '.join(sorted(_KEYS))}"
        )
    numbers = {name: values.get(name, default) for name, default in (("cycles", 60), ("replicates", 2), ("seed", 1))}
    for name, value in numbers.items():
        if type(value) is not int or value < (CYCLES_MIN if name == "cycles" else 1 if name == "replicates" else 0):
            raise ConfigError(
                f"{path}: {name} = {shorten(repr(value))}: must be a whole number (at least {CYCLES_MIN} for cycles, "
                "at least 1 for replicates)"
            )
    spec = SweepSpec(_factors(path, values.get("factors", {})), _settings(path, values.get("settings", {})), **numbers)
    runs = math.prod(len(factor.levels) for factor in spec.factors) * spec.replicates
    if runs > RUNS_MAX:
        raise ConfigError(
            f"{path}: the sweep needs {shorten(f'{runs:,}')} runs; at most {RUNS_MAX:,} are allowed, so use fewer "
            "factors, values or replicates"
        )
    # Imported late, because a backtest's grid uses this module and must not load the gateway.
    from core.commands.launch.required import check_required

    for cell in spec.cells():
        check_required(load_settings(**flags_of(spec, cell)))
    return spec


def _settings(path: Path, values: Any) -> dict[str, Any]:
    if not isinstance(values, dict):
        raise ConfigError(
            f"{path}: settings = {shorten(repr(values))}: must be a table; write [settings], followed by lines such as "
            "venue_latency_ms = 3"
        )
    return values


def _factors(path: Path, values: Any) -> tuple[Factor, ...]:
    if not isinstance(values, dict) or not values:
        raise ConfigError(
            f"{path}: the file needs a [factors] table that lists the values to compare, with lines such as b = "
            "['off', 'on']"
        )
    found: list[Factor] = []
    for name, levels in zip(map(key_of, values), values.values(), strict=True):
        if any(factor.name == name for factor in found):
            raise ConfigError(f"{path}: toggle {name} is a factor twice, by key and by name; remove one")
        if name not in ANY_FIELD_OF_KEY and (name not in Settings.model_fields or name in ("toggles", "cycles")):
            raise ConfigError(
                f"{path}: factor {shorten(name)!r} is neither a toggle ({' '.join(ANY_FIELD_OF_KEY)}) nor a setting"
            )
        if not isinstance(levels, list) or len(levels) < 2 or len({repr(level) for level in levels}) < len(levels):
            raise ConfigError(
                f"{path}: factor {name} = {shorten(repr(levels))}: must be a list of at least two different values, "
                "without repeats"
            )
        found.append(Factor(name, tuple(levels)))
    return tuple(found)


def flags_of(spec: SweepSpec, cell: tuple[int, ...]) -> dict[str, Any]:
    """Return the settings for the combination of levels `cell`. Toggles that are factors override
    `settings.toggles`."""
    flags = dict(spec.settings)
    toggles = [str(flags.get("toggles", "baseline"))]
    for factor, place in zip(spec.factors, cell, strict=True):
        level = factor.levels[place]
        if factor.name not in ANY_FIELD_OF_KEY:
            flags[factor.name] = level
        elif level in ("off", False):
            toggles.append(f"-{factor.name}")
        elif level in ("on", True):
            toggles.append(factor.name)
        else:
            toggles.append(f"{factor.name}={level}")
    flags["toggles"] = ",".join(toggles)
    return flags


def runs_of(spec: SweepSpec) -> tuple[Run, ...]:
    """Return all runs of a sweep: every combination of factor levels, once per replicate.

    The order within each replicate is random, so that a gradual change in the machine's speed favours no combination.
    """
    random = np.random.default_rng(spec.seed)
    cells = spec.cells()
    return tuple(
        Run(cells[k], replicate, flags_of(spec, cells[k]), spec.cycles)
        for replicate in range(spec.replicates)
        for k in random.permutation(len(cells)).tolist()
    )


if __name__ == "__main__":
    main()
