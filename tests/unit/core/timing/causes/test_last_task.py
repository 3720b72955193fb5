"""A wait for several tasks is blamed on the one that finishes last."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from core.timing.causes.evidence import Branch, Reading
from core.timing.causes.last_task import with_last_tasks
from core.timing.probe.agent.hangs.branches import branches_of
from core.timing.probe.agent.waits import Places, Wait, awaited_tasks, module_of


async def balance(done: asyncio.Event) -> None:
    await done.wait()


async def candles(done: asyncio.Event) -> None:
    await done.wait()


async def gathered(*work: Any) -> None:
    await asyncio.gather(*work)


async def nested(*work: Any) -> None:
    await asyncio.gather(*map(gathered, work))


async def waited(*work: Any) -> None:
    await asyncio.wait(list(map(asyncio.create_task, work)))


async def grouped(*work: Any) -> None:
    async with asyncio.TaskGroup() as group:
        for each in work:
            group.create_task(each)


async def samples_of(combine: Callable[..., Any], order: list[int]) -> list[Reading]:
    """Sample a cycle before each of its two tasks finishes, in the given `order`."""
    events = (asyncio.Event(), asyncio.Event())
    cycle = asyncio.create_task(combine(balance(events[0]), candles(events[1])))
    places = Places(lambda frame: (int(module_of(frame) == __name__), "bot"))
    samples = []
    for time_ns, index in enumerate(order):
        for _ in range(10):
            await asyncio.sleep(0)
        rows = branches_of(awaited_tasks(cycle), places)
        branches = tuple(Branch(task, parent, Wait(wait), where) for task, parent, wait, where in rows)
        samples.append(Reading(time_ns, 1, 0, 0, 0, 0, Wait.LOCK, rows[-1][3], cycle=1, awaiting=1, branches=branches))
        events[index].set()
    await cycle
    return samples


def blamed(samples: list[Reading]) -> list[str]:
    return [each.where.split(":")[1] for each in with_last_tasks(samples, 1)]


@pytest.mark.parametrize("combine", [gathered, nested, waited, grouped])
@pytest.mark.parametrize(("order", "last"), [([0, 1], "candles"), ([1, 0], "balance")])
def test_the_last_task_gets_the_whole_wait(combine: Callable[..., Any], order: list[int], last: str) -> None:
    assert blamed(asyncio.run(samples_of(combine, order))) == [last, last]


def test_the_awaiting_function_is_named_if_no_sample_tells_the_tasks_apart() -> None:
    assert blamed(asyncio.run(samples_of(gathered, [0, 1]))[:1]) == ["gathered"]
