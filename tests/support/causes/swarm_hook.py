"""Plants stalls in a swarm's process. `planting.py` has `sitecustomize` call `install` in the supervisor.

The process named in `plan.json` follows its stalls, one every few cycles, once the file `go` exists.
"""

import asyncio
import json
import os

from stalls import Stalls

STEPS_BETWEEN = 10
IN_STRATEGY = []
"""On the leader, the planter that `stalling_strategy.py` calls."""


class Planter:
    def __init__(self, folder, process, stalls):
        self.go, self.plan, self.stalls = os.path.join(folder, "go"), stalls, Stalls(folder, process)
        self.due_step = 0

    def at(self, step):
        if self.plan and step >= self.due_step and os.path.exists(self.go):
            self.due_step = step + STEPS_BETWEEN
            kind, seconds = self.plan.pop(0)
            if kind == "task":
                asyncio.get_running_loop().call_soon(self.stalls.plant_task, seconds)
            else:
                self.stalls.plant(kind, seconds)


def before(owner, name, act):
    original = getattr(owner, name)

    def planted(*arguments, **options):
        act(*arguments)
        return original(*arguments, **options)

    setattr(owner, name, planted)


def install(folder):
    import core.launch.process
    from core.gateway.order_desk import OrderDesk
    from core.node.node import Node
    from core.strategy.trader import Trader
    from core.venue.order_times import OrderTimes

    with open(os.path.join(folder, "plan.json"), encoding="utf-8") as file:
        plans = json.load(file)

    def hook(process, *_):
        if process == "node-0" and "strategy" in plans:
            IN_STRATEGY.append(Planter(folder, process, plans["strategy"]))
        if process not in plans:
            return
        planter, orders = Planter(folder, process, plans[process]), iter(range(10**9))
        if process == "node-0":
            before(Trader, "match_patterns", lambda trader, *_: planter.at(trader.step))
        elif process == "gateway":
            before(OrderDesk, "execute", lambda desk, sender, values, step: planter.at(step))
        elif process == "venue":
            before(OrderTimes, "order", lambda *_: planter.at(next(orders) // 8))
        else:
            before(Node, "_opinions_on", lambda node, step, *_: planter.at(step))

    before(core.launch.process, "_run", hook)
