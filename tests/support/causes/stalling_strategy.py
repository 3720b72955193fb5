"""A strategy that stalls on the leader, as `swarm_hook.py` plans."""

import itertools
import sys
import time

import numpy as np
from tradetui import Strategy

WAITS_S = 0.026
CALLS = itertools.count()


class Stalling(Strategy):
    def signals(self, market):
        time.sleep(WAITS_S)  # A quick strategy runs on the event loop, where a stall is interrupted and repeated.
        for planter in getattr(sys.modules.get("swarm_hook"), "IN_STRATEGY", ()):
            planter.at(next(CALLS))
        return np.sign(market.closes[:, -1] - market.closes[:, -5])
