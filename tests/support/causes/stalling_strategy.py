"""A strategy that stalls on the leader, on request (`swarm_hook.py`)."""

import sys
import time

import numpy as np
from tradetui import Strategy

WAITS_S = 0.026


class Stalling(Strategy):
    def signals(self, market):
        time.sleep(WAITS_S)  # A quick strategy runs on the event loop, where a stall is interrupted and repeated.
        for planter in getattr(sys.modules.get("swarm_hook"), "IN_STRATEGY", ()):
            planter.stall_if_requested("strategy")
        return np.sign(market.closes[:, -1] - market.closes[:, -5])
