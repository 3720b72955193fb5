"""Plants a lasting cost in a swarm's processes, for a profile to find. `sitecustomize` calls `install`.

The cost is there for as long as a file `PROCESS.PLACE` exists.
"""

import os
import time

COST_S = 0.005


def planted():
    end_s = time.thread_time() + COST_S
    while time.thread_time() < end_s:
        sum(range(2_000))


def _before(owner, name, flag, act):
    original = getattr(owner, name)

    def hooked(*arguments, **options):
        if os.path.exists(flag):
            act()
        return original(*arguments, **options)

    setattr(owner, name, hooked)


def install(folder):
    import core.commands.launch.process
    from core.orders.gateway.guard import OrderGuard
    from core.strategy.trader import Trader
    from core.timing.causes.flight_recorder import FlightRecorder

    run = core.commands.launch.process._run

    def run_with_hooks(process, *arguments):
        prefix = os.path.join(folder, process)
        _before(OrderGuard, "check", f"{prefix}.guard", planted)
        _before(Trader, "judge", f"{prefix}.judge", planted)
        _before(FlightRecorder, "synced", f"{prefix}.sync", lambda: time.sleep(COST_S))
        return run(process, *arguments)

    core.commands.launch.process._run = run_with_hooks
