"""Plants stalls in a swarm's process. `planting.py` has `sitecustomize` call `install` in the supervisor.

`plan.json` lists the processes that may stall. A file `PROCESS.PLACE` requests one stall, and is removed as it begins.
"""

import asyncio
import gc
import json
import os
import time

from stalls import Stalls

IN_STRATEGY = []
"""On a node, the planter that `stalling_strategy.py` calls."""


class MemberStalls(Stalls):
    """Stalls that end on time even on a busy machine, because a longer one would cause an election."""

    clock = time.perf_counter

    def collect(self, seconds):
        """Collect new objects. One collection of everything that a node has frozen would take too long."""
        end = self.clock() + seconds
        self.new_objects = [[] for _ in range(50_000)]
        while self.clock() < end:
            gc.collect()


class Planter:
    def __init__(self, folder, process):
        self.prefix = os.path.join(folder, process)
        self.stalls = MemberStalls(folder, process)

    def stall_if_requested(self, place):
        request = f"{self.prefix}.{place}"
        try:
            with open(request, encoding="utf-8") as file:
                kind, seconds = json.load(file)
            os.remove(request)
        except FileNotFoundError:
            return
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
    import core.commands.launch.process
    from core.exchanges.local.order_times import OrderTimes
    from core.orders.gateway.gateway import OrderGateway
    from core.strategy.trader import Trader

    with open(os.path.join(folder, "plan.json"), encoding="utf-8") as file:
        processes = json.load(file)

    def hook(process, *_):
        if process not in processes:
            return
        planter = Planter(folder, process)
        IN_STRATEGY.append(planter)
        before(Trader, "match_patterns", lambda *_: planter.stall_if_requested("leader"))
        before(Trader, "judge", lambda *_: planter.stall_if_requested("follower"))
        before(OrderGateway, "send", lambda *_: planter.stall_if_requested("gateway"))
        before(OrderTimes, "order", lambda *_: planter.stall_if_requested("venue"))

    before(core.commands.launch.process, "_run", hook)
