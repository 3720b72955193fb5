"""Checks the GPU path on a real card, and compares its speed with one core of the CPU and with CuPy.

All times are wall-clock times from the host's arrays to the host's result. The library is already on the device.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.lab.bench.harness import Rows, Run, alternate, scratch, timed
from core.lab.bench.installation import Installation
from core.lab.bench.resampled import write_library
from core.lab.bench.rows import DisagreementError, Row, agree, row_of_pairs
from core.lab.bench.speed.stepped import SteppedSwarm, period_ms, sized, stepped_swarm
from core.lab.bench.swarm import process_ids, wait_for
from core.market.load import load_market
from core.session.process.gpu import GpuError, open_gpu
from core.session.process.module_command import module_command
from core.session.settings import ConfigError, Settings
from core.strategy.patterns.library import NEIGHBOURS
from kernels.dtw_topk import library_topk, pack_library
from kernels.loss_tail import loss_tail
from kernels.monte_carlo import monte_carlo_losses, portfolio_loadings
from kernels.simd import INSTRUCTIONS

INSTRUMENTS: Final = 20
LIBRARIES: Final = (5_000, 100_000, 1_000_000)
PATHS: Final = 1_000_000
BLOCK_CYCLES: Final = 10
ON_GPU: Final = "DTW on the GPU"


async def bench_gpu(run: Run, cases: Sequence[str], rounds: int) -> Rows:
    try:
        card = open_gpu()
    except GpuError as error:
        raise ConfigError(str(error)) from error
    run.title = f"{card}, against one core with {INSTRUCTIONS.name} vector instructions"
    run.settings = {"rounds": rounds, "vectors": INSTRUCTIONS.name}
    sources = {"dtw": dtw_rows, "risk": risk_rows, "commands": command_rows, "swarm": swarm_rows}
    for case in cases:
        run.say(f"measuring {case}")
        async for rows in sources[case](rounds):
            yield rows


async def _compare(name: str, rounds: int, ours: Callable[[], object], others: Mapping[str, Any]) -> list[Row]:
    sides = {side: timed(call, 3, per=1e3, clock=time.perf_counter) for side, call in {"ours": ours, **others}.items()}
    found = await alternate(sides, rounds)
    return [row_of_pairs(name, "ms", found["ours"], other, found[other]) for other in others]


def _resampled(count: int, seed: int) -> NDArray[np.float32]:
    with scratch() as folder:
        write_library(folder / "library.npz", count, Settings().window_steps, seed)
        with np.load(folder / "library.npz") as arrays:
            return np.asarray(arrays["patterns"])


async def dtw_rows(rounds: int) -> Rows:
    import cupy

    from kernels.gpu.dtw import DeviceLibrary

    band = Settings().band_steps
    windows = _resampled(INSTRUMENTS, seed=2)
    for count in LIBRARIES:
        patterns = _resampled(count, seed=1)
        ours = partial(DeviceLibrary(patterns, band, k=NEIGHBOURS, windows=INSTRUMENTS).nearest, windows)
        pruned = partial(library_topk, windows, pack_library(patterns, band), NEIGHBOURS, band)
        plain = partial(_nearest_by_cupy, windows, cupy.asarray(np.ascontiguousarray(patterns.T)), band)
        if not np.array_equal(np.stack(ours()), np.stack(pruned())):
            raise DisagreementError(f"the nearest of {count} patterns differ between the GPU and the CPU")
        agree("CuPy's distances", plain()[1], pruned()[1], 1e-5)
        yield await _compare(f"dtw.patterns{count}", rounds, ours, {"CPU, pruned": pruned, "CuPy": plain})


def _nearest_by_cupy(windows: NDArray[np.float32], columns: Any, band: int) -> tuple[NDArray[Any], NDArray[Any]]:
    """Search with array operations over all pairs, and one fused kernel for each cell of the cost matrix."""
    import cupy

    cell = cupy.ElementwiseKernel(
        "T x, T y, T above, T diagonal, T left", "T cost", "cost = (x - y) * (x - y) + min(min(above, diagonal), left)"
    )
    values = cupy.asarray(windows)
    steps = len(columns)
    outside = np.float32(np.inf)
    above: dict[int, Any] = {-1: np.float32(0.0)}
    for i in range(steps):
        here: dict[int, Any] = {}
        for j in range(max(0, i - band), min(steps, i + band + 1)):
            neighbours = above.get(j, outside), above.get(j - 1, outside), here.get(j - 1, outside)
            here[j] = cell(values[:, i, None], columns[j], *neighbours)
        above = here
    distances = cupy.sqrt(above[steps - 1])
    indices = cupy.argsort(distances, axis=1)[:, :NEIGHBOURS]
    return indices.get(), cupy.take_along_axis(distances, indices, axis=1).get()


async def risk_rows(rounds: int) -> Rows:
    from kernels.gpu.monte_carlo import monte_carlo_tails

    returns = np.diff(np.log(load_market("us-stocks").closes(0, 501)), axis=1)
    portfolio = returns.mean(axis=1), np.cov(returns), np.full(len(returns), 1.0 / len(returns))

    def ours() -> tuple[float, float]:
        return monte_carlo_tails([portfolio_loadings(*portfolio)], paths=PATHS, first_seed=1, degrees=5, level=0.99)[0]

    def on_cpu() -> tuple[float, float]:
        return loss_tail(monte_carlo_losses(*portfolio, PATHS, 1, degrees=5), 0.99)

    agree("value at risk and shortfall", np.array(ours()), np.array(on_cpu()), 1e-4)
    yield await _compare(f"risk.paths{PATHS}", rounds, ours, {"CPU": on_cpu})


async def command_rows(_: int) -> Rows:
    """Run `doctor`, and time one whole `risk` with and without `--gpu`, including the start of the process."""
    await _tradetui("doctor", expected="finds the same patterns as the CPU")
    with scratch() as folder:
        risk = ("risk", "--paths", str(PATHS), "--json")
        gpu_s = await _tradetui(*risk, str(folder / "gpu.json"), "--gpu", expected="ran on the GPU")
        cpu_s = await _tradetui(*risk, str(folder / "cpu.json"), expected="Monte Carlo")
        documents = [json.loads((folder / name).read_bytes()) for name in ("gpu.json", "cpu.json")]
    found, expected = (np.array([row["var"] for row in each["methods"]]) for each in documents)
    agree("tradetui risk", found, expected, 1e-4)
    yield [Row(f"command.risk.paths{PATHS}", "s", gpu_s, "CPU", cpu_s, cpu_s / gpu_s)]


async def _tradetui(*words: str, expected: str) -> float:
    """Run a command, and return its seconds. Raises DisagreementError unless it succeeds and prints `expected`."""
    began_s = time.perf_counter()
    process = await asyncio.create_subprocess_exec(
        *module_command("tui.entry", *words),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env=os.environ | {"COLUMNS": "200"},
    )
    output = (await process.communicate())[0].decode()
    if process.returncode or expected not in output:
        raise DisagreementError(f"tradetui {words[0]} did not succeed with {expected!r}:\n{output}")
    return time.perf_counter() - began_s


async def swarm_rows(rounds: int) -> Rows:
    """Let a swarm with `gpu` and one without trade in turns, and then kill the leader of the first."""
    installation = Installation()
    installation.compile_kernels()
    with scratch() as folder:
        settings = sized({"toggles": "optimised,d=auto"}, folder, INSTRUMENTS, LIBRARIES[-1])
        async with (
            stepped_swarm(installation, settings | {"gpu": True}) as with_gpu,
            stepped_swarm(installation, settings) as without,
        ):
            found = await alternate({True: partial(_rate, with_gpu), False: partial(_rate, without)}, rounds)
            name = f"swarm.patterns{LIBRARIES[-1]}"
            yield [row_of_pairs(name, "cycles/s", found[True], "CPU", found[False], higher_is_better=True)]
            await _kill_leader(with_gpu)
            yield [Row(f"{name}.after_kill", "cycles/s", await _rate(with_gpu))]


async def _rate(swarm: SteppedSwarm) -> float:
    return 1e3 / period_ms(await swarm.block(BLOCK_CYCLES))


async def _kill_leader(swarm: SteppedSwarm) -> None:
    """Kill the leader, and wait until it uses the GPU again, like its successor. Raises SessionError."""
    client = swarm.client
    node = swarm.leaders[-1]
    killed_ns = time.time_ns()
    os.kill(process_ids(swarm.session)[f"node-{node}"], signal.SIGKILL)

    def is_back() -> bool:
        events = [each for each in client.snapshot().events if each.time_ns > killed_ns]
        return any(each.source == f"node {node}" and "on the GPU" in each.text for each in events)

    await wait_for(client, is_back, f"node {node} to use the GPU again")
    await swarm.block(BLOCK_CYCLES)
    await wait_for(client, lambda: ON_GPU in client.snapshot().captions, f"the caption {ON_GPU!r}")
