"""A strategy that stalls on the leader, on request (`swarm_hook.py`)."""

import sys

import numpy as np
from tradetui import Strategy


class Stalling(Strategy):
    def signals(self, market):
        for planter in getattr(sys.modules.get("swarm_hook"), "IN_STRATEGY", ()):
            planter.stall_if_requested("strategy")
        return np.sign(market.closes[:, -1] - market.closes[:, -5])
