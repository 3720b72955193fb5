"""The figures of stages that run side by side, in a real program."""

from __future__ import annotations

import asyncio
import os
from collections import Counter

import pytest

from core.model.toggles import BASELINE
from core.observe.program.collector import Collector
from core.observe.program.messages import Samples
from core.observe.program.monitors.source import ProgramSource
from core.observe.program.plan import Plan
from core.observe.program.session import create_program_session
from core.observe.program.wire import Config
from core.observe.report.program.findings import make_program_report
from tests.support.profiling.probed import PYTHON, started, write
from tests.support.waiting import until
from tui.actions.profile import profile_shown
from tui.flame_graph import split_frame
from tui.view import ViewBuilder

pytestmark = pytest.mark.slow

JOINS = """
import asyncio, socket, threading
from concurrent.futures import ThreadPoolExecutor

pool, (idle, _) = ThreadPoolExecutor(), socket.socketpair()
idle.settimeout(0.04)

async def request(queue=None):
    await asyncio.sleep(0.04)
    if queue: queue.put_nowait(0)

def receive():
    try: idle.makefile("rb").read(1)  # It waits in the standard library, as its caller does.
    except OSError: pass

async def by_gather(): await asyncio.gather(asyncio.gather(request()))
async def by_wait(): await asyncio.wait([asyncio.create_task(request())])
async def by_as_completed(): await next(asyncio.as_completed([request()]))
async def by_executor(): await asyncio.get_running_loop().run_in_executor(pool, receive)
async def by_to_thread(): await asyncio.to_thread(receive)
async def by_pool(): pool.submit(receive).result()

async def by_queue():
    queue = asyncio.Queue()
    task = asyncio.create_task(request(queue))
    await queue.get()

async def by_thread():
    thread = threading.Thread(target=receive)
    thread.start()
    thread.join()

async def step():
    for name, join in list(globals().items()):
        if name.startswith("by_"): await join()

async def main():
    while True: await step()

asyncio.run(main())
"""

GATHERED = """
import asyncio, time
from concurrent.futures import ProcessPoolExecutor

async def request(seconds): await asyncio.sleep(seconds)
async def spot(): await request(0.04)
async def perp(): await request(0.03)
async def news(): await request(0.02)
def fit(): time.sleep(0.01)

async def step(pool):
    await asyncio.gather(spot(), perp(), news())
    await asyncio.get_running_loop().run_in_executor(pool, fit)

async def main():
    with ProcessPoolExecutor(1) as pool:
        for _ in range(20): await step(pool)
    while True: await asyncio.sleep(1)

if __name__ == "__main__":
    asyncio.run(main())
"""

BUSY_TASKS = """
import asyncio, time

def compute():
    end = time.perf_counter() + 0.003
    while time.perf_counter() < end: pass

async def task():
    compute()
    await asyncio.sleep(0.003)

async def step(): await asyncio.gather(task(), task())

async def main():
    while True: await step()

asyncio.run(main())
"""


def test_a_task_that_computes_is_sampled_without_the_frames_of_its_event_loop(tmp_path):
    def paths():
        stacks = (stack for message in probed.of(Samples) for stack in message.stacks if stack.inside)
        return {tuple(frame.name for frame in stack.frames) for stack in stacks}

    config = Config(cycles=("bot:step",), spans=("bot:task", "bot:compute"), find=False)
    with started(tmp_path, BUSY_TASKS, config) as probed:
        probed.until(lambda: any("bot:compute" in path for path in paths()))
    assert {path for path in paths() if "bot:compute" in path} == {("bot:step", "bot:task", "bot:compute")}


def test_a_parent_that_only_waits_for_its_workers_gets_no_samples(tmp_path):
    """On a busy machine a parent is sampled alone until its worker starts, so only shared samples are judged."""
    seen_ns = Counter()
    workers_ns = Counter()

    def count(program, message):
        for stack in message.stacks if isinstance(message, Samples) else ():
            names = [frame.name for frame in stack.frames if frame.origin == "own"]
            if stack.inside and len(names) > 2:
                seen_ns[names[1]] += stack.seen_ns
                workers_ns[names[1]] += stack.weight_ns

    joins = ("gather", "wait", "as_completed", "executor", "to_thread", "pool", "queue", "thread")
    parents = tuple(f"bot:by_{join}" for join in joins)
    with started(tmp_path, JOINS, Config(cycles=("bot:step",), spans=parents, find=False)) as probed:
        probed.on_message = count
        probed.until(lambda: len(probed.cycles) >= 6 and all(workers_ns[name] for name in parents))
    assert [name for name in parents if workers_ns[name] < 0.625 * seen_ns[name]] == [], "an even split gives each half"


def test_a_stage_has_one_figure_on_screen_1_in_the_flame_view_and_in_the_report(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    write(tmp_path, bot=GATHERED)
    session = create_program_session("bot", None, 0)
    plan = Plan((PYTHON, "bot.py"), "bot:step", spans=("bot:spot", "bot:perp", "bot:news"))
    collector = Collector(plan, session, 50)

    async def export():
        async with collector.running(os.environ, detached=True):
            following = asyncio.create_task(collector.follow())
            source = ProgramSource(session)
            await source.connect()
            await until(lambda: len(source.cycles) == 20 and collector.observation.samples.inside)
            folder = await source.export_profile(tmp_path / "profiles", 0.1)
            snapshot = source.snapshot()
            await source.stop_swarm()
            await following
            await source.close()
            return snapshot, folder

    snapshot, folder = asyncio.run(export())
    stages = ("spot", "perp", "news", "fit")
    on_screen = {row.name: row.exclusive_share for row in ViewBuilder().update(snapshot, snapshot.taken_ns).table.rows}
    reported = {stage.name: stage.exclusive_share for stage in make_program_report(session).ranking}
    root = profile_shown(folder, None, BASELINE, tree=snapshot.loop.spans).folded
    in_flame = {split_frame(box.name)[0]: box.total_us / root.total_us for box in root.below}
    expected = pytest.approx([on_screen[f"bot:{name}"] for name in stages], abs=0.001)
    assert [in_flame.get(name, 0.0) for name in stages] == expected
    assert [reported[f"bot:{name}"] for name in stages] == expected
    assert min(in_flame["spot"], in_flame["fit"]) > 0
