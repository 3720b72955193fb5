"""A program with planted stalls: `bot.py plain|busy|threaded|asyncio FOLDER`, where FOLDER has its `plan.json`."""

import asyncio
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from stalls import Stalls
from tradetui.probe import cycle, span

CYCLES_BETWEEN = 12
style, folder = sys.argv[1:]
stalls, pool = Stalls(folder, "program"), ThreadPoolExecutor(2)
with open(os.path.join(folder, "plan.json"), encoding="utf-8") as file:
    plan = [step for stall in json.load(file) for step in (*[None] * CYCLES_BETWEEN, stall)] + [None] * 3


def work(stall):
    with span("signals"):
        sum(each * each for each in range(30_000))
    if stall:
        time.sleep(0.001)  # In a pool, let the cycle's thread begin to wait for the result.
        stalls.plant(*stall)


async def fetch(seconds, reader, writer):
    writer.write(f"respond {seconds}\n".encode())
    await reader.read(1)


async def pause(seconds):
    await asyncio.sleep(seconds)


async def intruder(seconds):
    stalls.plant_task(seconds)


async def step(kind, seconds, streams):
    if kind == "task":
        asyncio.create_task(intruder(seconds))  # noqa: RUF006
    elif kind == "receive":
        with stalls.logged("network", "fetch", seconds):
            await asyncio.gather(asyncio.wait_for(fetch(seconds, *streams), 60), pause(0.001))
    elif kind == "sleep":
        with stalls.logged("lock_or_sleep", "pause", seconds):
            await pause(seconds)
    work((kind, seconds) if kind not in (None, "task", "receive", "sleep") else None)
    with span("wait"):
        await asyncio.sleep(0.002)


async def main():
    streams = await asyncio.open_connection(sock=stalls._helper())
    for stall in plan:
        with cycle():
            await step(*(stall or (None, 0)), streams)


if style == "asyncio":
    asyncio.run(main())
else:
    for stall in plan:
        with cycle():
            if style == "threaded":
                for future in [pool.submit(work, None), pool.submit(work, stall)]:
                    future.result()
            else:
                work(stall)
            with span("wait"):
                work(None) if style == "busy" else time.sleep(0.002)
