"""Cancelling tasks and waiting for their end."""

from __future__ import annotations

import asyncio

from net.tasks import cancel_all


def test_every_task_finishes_its_clean_up_although_another_fails() -> None:
    cleaned = []

    async def work(fails: bool) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            if fails:
                raise OSError
            for _ in range(10):
                await asyncio.sleep(0)
            cleaned.append(True)

    async def main() -> None:
        failing = asyncio.create_task(work(fails=True))
        slow = asyncio.create_task(work(fails=False))
        await asyncio.sleep(0)
        await cancel_all(failing, None, slow)
        assert cleaned == [True]
        await cancel_all(None)

    asyncio.run(main())
