"""Plants a lasting cost in a swarm's processes, for a profile to find. `sitecustomize` calls `install`.

The cost is there for as long as a file `PROCESS.PLACE` exists.
"""

import os
import time

ORDER_COST_S = 0.005
CYCLE_COST_S = 0.04
"""Well above the pattern matching of one cycle, also on a slow processor."""


def planted(cost_s):
    end_s = time.thread_time() + cost_s
    while time.thread_time() < end_s:
        sum(range(2_000))


def _before(owner, name, flag, cost_s):
    original = getattr(owner, name)

    def hooked(*arguments, **options):
        if os.path.exists(flag):
            planted(cost_s)
        return original(*arguments, **options)

    setattr(owner, name, hooked)


def install(folder):
    import core.commands.launch.process
    from core.orders.gateway.guard import OrderGuard
    from core.strategy.trader import Trader

    run = core.commands.launch.process._run

    def run_with_hooks(process, *arguments):
        prefix = os.path.join(folder, process)
        _before(OrderGuard, "check", f"{prefix}.guard", ORDER_COST_S)
        _before(Trader, "judge", f"{prefix}.judge", CYCLE_COST_S)
        return run(process, *arguments)

    core.commands.launch.process._run = run_with_hooks
