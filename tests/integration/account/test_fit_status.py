"""What a user sees of a live swarm's fits, whose window is longer than the session's initial history."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from core.model.signals.reasons import Idle
from core.observe.client.alerts import alerts
from tests.support.status import read_status
from tests.support.strategy_models import virtual_models
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.full]

MODEL = """\
from tradetui import Strategy


class Model(Strategy):
    fit_history = 1_500

    def start(self, market):
        assert market.known.sum() == 1_500

    def signals(self, market):
        return [1.0]
"""


def test_a_late_fit_is_explained_until_it_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    virtual_models(monkeypatch, fit_s=lambda node: 20.0 + node)
    model = tmp_path / "model.py"
    model.write_text(MODEL, encoding="utf-8")
    prices = write_prices(tmp_path / "prices.csv", {"AAAUSDT": lambda bar: 100 + bar % 2})

    async def watch() -> None:
        async with virtual_account(
            tmp_path, prices, "--from", "5000", step="1s", market="binance:AAAUSDT", strategy=str(model)
        ) as account:
            swarm = await account.start()

            def kinds() -> list[str]:
                snapshot = swarm.snapshot()
                return [alert.kind for alert in alerts(snapshot, snapshot.taken_ns)]

            await swarm.cycles(4)
            assert kinds() == ["no model (fitting): model.py"]
            status = json.loads(json.dumps((await read_status(swarm.session))["fits"]))
            assert [(each["state"], each["bars"]) for each in status] == [("fitting", 1_500)] * 4
            step = await swarm.client.signals.step()
            assert step.instruments[0].trade.reasons[0].code is Idle.NO_MODEL

            await until(lambda: all(node.strategies[0].fit.fits for node in swarm.snapshot().nodes))
            await swarm.cycles(3)
            assert kinds() == []
            assert await account.balance("AAA") > 0
            assert sum(event.text.startswith("fitted in") for event in swarm.snapshot().events) == 1

    asyncio.run(watch())
