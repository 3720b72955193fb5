"""`tradetui doctor`: checks that this machine can run a swarm, and reports how to fix what fails."""

from __future__ import annotations

import itertools
import os
import shutil
import socket
import sys
import time
from collections.abc import Callable
from importlib import metadata

import numpy as np
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table
from rich.text import Text

from core.commands.doctor.tuning import describe_tuning
from core.market.files.summary import unaffordable
from core.market.load import load_market
from core.model.cores import usable_cores
from core.model.market.errors import MarketDataError
from core.session.process.consoles import remarks
from core.session.process.gpu import GpuError, gpu_errors, open_gpu
from core.session.process.libraries import KNOWN_VERSIONS, path_taken
from core.session.settings import ConfigError, Settings
from core.session.store import running_sessions, sessions_root
from kernels import cache
from kernels.dtw_topk import library_topk, pack_library
from kernels.instruction_sets import available
from net.transport.loopback import family_of, loopback
from net.transport.loopback_probe import delivers, fallback_warning
from net.transport.settings import LOOPBACK_DATAGRAM_BYTES_MAX, TransportSettings

Check = Callable[[Settings], str]
PACKAGES = ("textual", "numpy", "numba", "aioquic", "msgpack", "pycapnp", "pyinstrument", "duckdb", "uvloop")
FREE_BYTES_MIN = 500_000_000


class DoctorError(RuntimeError):
    """A check failed. The message says how to fix the problem."""


def _python(_: Settings) -> str:
    return f"{sys.version.split()[0]} at {sys.executable}"


def _packages(_: Settings) -> str:
    missing = [name for name in PACKAGES if not _installed(name)]
    if missing:
        raise DoctorError(
            f"missing packages: {', '.join(missing)}; run `make` in the checkout to install the locked versions"
        )
    return ", ".join(f"{name} {metadata.version(name)}" for name in PACKAGES)


def _installed(name: str) -> bool:
    try:
        metadata.version(name)
    except metadata.PackageNotFoundError:
        return False
    return True


def _path_taken(library: str) -> Check:
    return lambda _: path_taken(library)


def _cores(_: Settings) -> str:
    cores = usable_cores()
    if cores < 2:
        raise DoctorError(
            "only one core is usable: node processes will compete for it, so timings will be unreliable; in a "
            "container, raise its CPU limit"
        )
    return f"{cores}"


def _ports(settings: Settings) -> str:
    """Bind as many UDP sockets as a swarm needs, and send datagrams of the sizes that its links use."""
    host, sockets = loopback(), []
    try:
        for _ in range(settings.nodes + 2):
            sock = socket.socket(family_of(host), socket.SOCK_DGRAM)
            sockets.append(sock)
            sock.bind((host, 0))
        sockets[0].settimeout(1)
        sockets[1].sendto(b"tradetui", sockets[0].getsockname())
        if sockets[0].recv(64) != b"tradetui":
            raise DoctorError("UDP on loopback corrupts datagrams; check this machine's network configuration")
    except OSError as error:
        raise DoctorError(
            f"UDP on {host} fails ({error}); check that loopback is up and that no firewall blocks it"
        ) from error
    finally:
        for sock in sockets:
            sock.close()
    return f"{settings.nodes + 2} UDP sockets on {host} were bound, and {_largest_datagram(host)}"


def _largest_datagram(host: str) -> str:
    if delivers(host, LOOPBACK_DATAGRAM_BYTES_MAX):
        return f"a datagram of {LOOPBACK_DATAGRAM_BYTES_MAX:,} bytes arrived"
    fallback_bytes = TransportSettings().datagram_bytes
    if not delivers(host, fallback_bytes):
        raise DoctorError(
            f"UDP on {host} loses datagrams of {fallback_bytes:,} bytes, which QUIC needs; check the firewall and the "
            "MTU of the loopback interface"
        )
    return f"a datagram of {fallback_bytes:,} bytes arrived; {fallback_warning(host)}"


def _data(settings: Settings) -> str:
    if settings.market:
        return f"{settings.market}, live from the exchange"
    try:
        market = load_market(settings.data, reading=settings.data_reading, wanted=settings.wanted_units)
    except (MarketDataError, OSError) as error:
        raise DoctorError(str(error)) from error
    understood = market.understood or f"{market.spec.title}, {market.spec.steps_total} steps"
    return " ".join(filter(None, (understood, unaffordable(market, settings.starting_cash))))


def _clock(_: Settings) -> str:
    """Check that the wall clock does not jump, and that the performance counter is fine enough to time spans."""
    wall, monotonic = time.time(), time.monotonic()
    ticks = {time.perf_counter_ns() for _ in range(1000)}
    if len(ticks) < 100:
        raise DoctorError("this machine's performance counter ticks too coarsely to time the stages of a cycle")
    drift_ms = abs((time.time() - wall) - (time.monotonic() - monotonic)) * 1e3
    if drift_ms > 50:
        raise DoctorError(
            f"the wall clock jumped by {drift_ms:.0f} ms; wait until this machine's clock is synchronised"
        )
    ordered = sorted(ticks)
    step = min(b - a for a, b in itertools.pairwise(ordered))
    return f"performance counter resolution {step} ns"


def _state_directory(_: Settings) -> str:
    root = sessions_root()
    try:
        root.mkdir(parents=True, exist_ok=True)
        probe = root / f".doctor-{os.getpid()}"
        probe.write_text("", encoding="utf-8")
        probe.unlink()
    except OSError as error:
        raise DoctorError(f"{root} cannot be written ({error}); set TRADETUI_HOME to a folder of yours") from error
    free = shutil.disk_usage(root).free
    if free < FREE_BYTES_MIN:
        raise DoctorError(f"{root} has {free / 1e6:.0f} MB free; a session needs {FREE_BYTES_MIN / 1e6:.0f} MB")
    swarms = len(running_sessions())
    return f"{root}, {free / 1e9:.1f} GB free, {swarms} swarm{'' if swarms == 1 else 's'} running"


def _vectors(_: Settings) -> str:
    """Report the vector instruction set that the kernels use, and how to force the others that this CPU supports."""
    from kernels.simd import INSTRUCTIONS

    if INSTRUCTIONS.lanes == 1:
        return "none, as numba is on its plain path: the kernels take several times as long"
    forced = (
        f"{each.name} with {' '.join(f'{name}={value}' for name, value in each.environment.items())}"
        for each in available()
        if each is not INSTRUCTIONS
    )
    return (
        f"{INSTRUCTIONS.name}, {INSTRUCTIONS.lanes} patterns at once; to force another instruction set: "
        f"{', '.join(forced)}"
    )


def _kernels(_: Settings) -> str:
    from kernels.warm import compile_all

    seconds = compile_all(lambda name, done, total: None)
    return f"the swarm's {len(seconds)} kernels compile or load in {sum(seconds.values()):.1f} s"


def _gpu(settings: Settings) -> str:
    """Check that the GPU finds the same patterns as the CPU. Without the setting `gpu`, a fault is no failure."""
    try:
        name = open_gpu()
        _compare_gpu(settings)
    except GpuError as error:
        if settings.gpu:
            raise DoctorError(str(error)) from error
        return f"not in use, and {error}"
    return f"{name} finds the same patterns as the CPU" + ("" if settings.gpu else "; set gpu to use it")


def _compare_gpu(settings: Settings) -> None:
    """Raise GpuError unless a search on the GPU works, and gives the CPU's result."""
    rows = np.random.default_rng(1).standard_normal((64, settings.window_steps)).cumsum(axis=1).astype(np.float32)
    windows, patterns = rows[:2], rows[2:]
    band = settings.band_steps
    expected_indices, expected_distances = library_topk(windows, pack_library(patterns, band), 4, band)
    with gpu_errors():
        from kernels.gpu.dtw import DeviceLibrary

        indices, distances = DeviceLibrary(patterns, band, k=4, windows=len(windows)).nearest(windows)
    # A processor without fused multiply-add rounds differently.
    if not (np.array_equal(indices, expected_indices) and np.allclose(distances, expected_distances, rtol=1e-5)):
        raise GpuError("the GPU finds other patterns than the CPU: check the card and its driver with `nvidia-smi`")


CHECKS: tuple[tuple[str, Check], ...] = (
    ("python", _python),
    ("packages", _packages),
    *((library, _path_taken(library)) for library in KNOWN_VERSIONS),
    ("cores", _cores),
    ("ports", _ports),
    ("tuning", lambda _: describe_tuning()),
    ("data", _data),
    ("clock", _clock),
    ("state folder", _state_directory),
    ("vectors", _vectors),
    ("kernels", _kernels),
    ("gpu", _gpu),
)


def doctor(settings: Settings, console: Console) -> bool:
    """Run every check and print a table. Return True if all checks passed."""
    table = Table(title="tradetui doctor", show_edge=False)
    table.add_column("check")
    table.add_column("")
    table.add_column("finding", overflow="fold")
    healthy = True
    for name, check in CHECKS:
        try:
            finding, mark = check(settings), Text("ok")
        except (DoctorError, ConfigError) as error:
            finding, mark, healthy = str(error), Text("FAILED", "bold red"), False
        table.add_row(name, mark, Text(finding))
    if settings.strategy:
        from core.commands.doctor.strategy import strategy_findings

        for name, passed, finding in strategy_findings(settings, console):
            table.add_row(name, Text("ok") if passed else Text("FAILED", "bold red"), Text(finding))
            healthy &= passed
    console.print(table)
    return healthy


def warm(console: Console) -> None:
    """Compile all kernels in advance, including those for risk and mining, and show a progress bar."""
    from kernels.warm import KERNELS, ON_DEMAND, compile_all

    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    with Progress(*columns, console=remarks(console), transient=True) as progress:
        task = progress.add_task("compiling kernels")
        seconds = compile_all(
            lambda name, done, total: progress.update(task, description=name, completed=done, total=total),
            KERNELS + ON_DEMAND,
        )
    slowest = max(seconds, key=lambda name: seconds[name])
    console.print(
        f"compiled {len(seconds)} kernels in {sum(seconds.values()):.1f} s (slowest: {slowest}, "
        f"{seconds[slowest]:.1f} s); cached in {cache.use()}"
    )
