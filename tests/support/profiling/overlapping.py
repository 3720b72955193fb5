"""Generates programs whose stages overlap, and measures what halving one of their stages really gains."""

from __future__ import annotations

import json
import random
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent

_HEADER = """\
import asyncio, json, queue, sys, threading, time
from concurrent.futures import ThreadPoolExecutor

SECONDS = {seconds}
"""
_FOOTER = """
{async_}def main():
    if len(sys.argv) == 1:
        while True:
            {await_}tick()
    times = {{name: [] for name in ("", *sys.argv[1:])}}
    for _ in range(7):
        for name in times:
            SECONDS[name] = SECONDS.get(name, 0) / 2
            start = time.perf_counter()
            {await_}tick()
            times[name].append(time.perf_counter() - start)
            SECONDS[name] *= 2
    print(json.dumps({{name: min(each) for name, each in times.items()}}))

try:
    {run}
except KeyboardInterrupt:
    pass
"""
_SYNC_SHAPES = {
    "sequence": "for part in {parts}:\n    part()",
    "threads": """\
threads = [threading.Thread(target=part) for part in {parts}]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()""",
    "beside": """\
thread = threading.Thread(target={first})
thread.start()
{second}()
thread.join()""",
    "pool": """\
with ThreadPoolExecutor(2) as pool:
    for future in [pool.submit(part) for part in {parts} * 2]:
        future.result()""",
    "queue": """\
items = queue.Queue({room})
def consume():
    while items.get():
        {second}()
thread = threading.Thread(target=consume)
thread.start()
for _ in range(3):
    {first}()
    items.put(True)
items.put(False)
thread.join()""",
}
_ASYNC_SHAPES = {
    "sequence": "for part in {parts}:\n    await part()",
    "gather": "await asyncio.gather(*(part() for part in {parts}))",
    "group": """\
async with asyncio.TaskGroup() as group:
    group.create_task({first}())
    await {second}()""",
    "semaphore": """\
places = asyncio.Semaphore(2)
async def limited(part):
    async with places:
        await part()
await asyncio.gather(*map(limited, {parts} * 2))""",
    "queue": """\
items = asyncio.Queue({room})
async def produce():
    for _ in range(3):
        await {first}()
        await items.put(True)
    await items.put(False)
async def consume():
    while await items.get():
        await {second}()
await asyncio.gather(produce(), consume())""",
}


@dataclass(frozen=True)
class Program:
    source: str
    stages: list[str]
    shapes: list[str]

    def write(self, folder: Path) -> None:
        (folder / "bot.py").write_text(self.source, encoding="utf-8")

    def measured_gains(self, folder: Path) -> dict[str, float]:
        """Run the program without the probe, and halve each stage in turn."""
        command = (sys.executable, "bot.py", *self.stages)
        times_s = json.loads(subprocess.run(command, cwd=folder, capture_output=True, check=True).stdout)
        return {stage: times_s[""] / times_s[stage] for stage in self.stages}


def generate(seed: int) -> Program:
    """Return a program whose function `tick` nests two levels of shapes. Odd seeds use asyncio."""
    chance = random.Random(seed)
    is_async = bool(seed % 2)
    templates = _ASYNC_SHAPES if is_async else _SYNC_SHAPES
    define = "async def" if is_async else "def"
    seconds: dict[str, float] = {}
    functions = []
    shapes = []

    def stage() -> str:
        name = f"stage_{len(seconds)}"
        seconds[name] = chance.randrange(20, 80) / 1e3
        sleep = "await asyncio.sleep" if is_async else "time.sleep"
        functions.append(f"{define} {name}():\n    {sleep}(SECONDS[{name!r}])\n")
        return name

    def shape(name: str, kind: str, depth: int) -> str:
        shapes.append(kind)
        count = chance.choice((2, 3)) if "{parts}" in templates[kind] else 2
        nested = chance.randrange(count) if depth else None
        parts = [
            shape(f"{name}_part", chance.choice(list(templates)), depth - 1) if at == nested else stage()
            for at in range(count)
        ]
        listed = f"[{', '.join(parts)}]"
        body = templates[kind].format(parts=listed, first=parts[0], second=parts[1], room=chance.choice((0, 1)))
        functions.append(f"{define} {name}():\n{indent(body, '    ')}\n")
        return name

    shape("tick", list(templates)[seed // 2 % len(templates)], 1)
    words = {"async_": "async ", "await_": "await ", "run": "asyncio.run(main())"}
    footer = _FOOTER.format(**(words if is_async else {"async_": "", "await_": "", "run": "main()"}))
    return Program("\n".join((_HEADER.format(seconds=seconds), *functions, footer)), list(seconds), shapes)
