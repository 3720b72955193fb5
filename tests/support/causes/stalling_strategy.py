"""A strategy that stalls on the leader, as `swarm_hook.py` plans."""

import itertools
import sys

import numpy as np
from tradetui import Strategy

CALLS = itertools.count()


class Stalling(Strategy):
    def signals(self, market):
        for planter in getattr(sys.modules.get("swarm_hook"), "IN_STRATEGY", ()):
            planter.at(next(CALLS))
        return np.sign(market.closes[:, -1] - market.closes[:, -5])
