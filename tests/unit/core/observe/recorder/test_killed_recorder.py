"""A virtual recorder that was killed prints nothing when its coroutines are freed."""

from __future__ import annotations

import asyncio
import sys
from unittest.mock import Mock

from core.observe.recorder import process
from tests.support.virtual.stand_ins import ignoring_unfinished_work


def test_freeing_the_task_that_saves_prices_prints_nothing(monkeypatch, capsys):
    async def keep_market(session):
        try:
            await asyncio.sleep(0)
        finally:
            await asyncio.sleep(0)

    monkeypatch.setattr(process, "keep_market", keep_market)
    complain = Mock(side_effect=lambda text: print(text, file=sys.stderr))
    keeping = process._keep_prices(Mock(), complain)
    keeping.send(None)
    with ignoring_unfinished_work():
        del keeping
    assert "ignored GeneratorExit" in complain.call_args.args[0]
    assert capsys.readouterr().err == ""
