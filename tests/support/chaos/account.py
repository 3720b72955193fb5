"""The exchange of a chaos run, whose prices move, and the owner of its account, who acts there by hand."""

from __future__ import annotations

import asyncio
import hmac
import json
import random
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from tests.support.chaos.judge import BY_HAND
from tests.support.chaos.schedule import Action, Deed
from tests.support.hosts import market

PRICE_CENTS_MIN, PRICE_CENTS_MAX = 9_800, 10_200
CASH = 1_000_000
STRATEGY = f"""
import numpy as np
from tradetui import Strategy, Targets


class InTurn(Strategy):
    def signals(self, market):
        bar = (market.time - np.datetime64(0, "s")) // np.median(np.diff(market.times[-4:]))
        turns = (bar + np.arange(len(market.symbols))) // {market.ROUND_STEPS}
        sides = np.where(turns % 2, 1.0, -1.0)
        return Targets(sides, sizes=0.0095, limit_prices=market.closes[:, -1] * (1 + 0.045 * sides), rebalance=False)
"""
"""The exchange does not follow the swarm's step, so the limit prices span the whole range of its prices."""


class MovingExchange(market.Exchange):
    """An exchange whose prices move every second.

    Fees are paid in BNB until it runs out, after about a third of a run, and then in the asset received.
    """

    flags = f"{market.ACCOUNT_FLAGS} --bar 1s --fees-in bnb --balance BNB=4 --balance USD={CASH}"
    strategy = STRATEGY

    @staticmethod
    def next_cents(source: random.Random, cents: int) -> int:
        return min(max(cents + source.randint(-40, 40), PRICE_CENTS_MIN), PRICE_CENTS_MAX)

    async def act(self, action: Action) -> str:
        """Do what the account's owner does. Return why that failed, as it may during an outage; "" if it worked."""
        asset = "USD" if action.instrument is None else market.SYMBOLS[action.instrument]
        keys, amount = json.loads(self.credentials()), abs(action.amount)
        if action.deed is Deed.TRADE:
            query = f"symbol={asset}&side={'BUY' if action.amount > 0 else 'SELL'}&type=MARKET&quantity={amount}"
            query += f"&newClientOrderId={BY_HAND}{time.time_ns()}&timestamp={time.time_ns() // 10**6}"
            signature = hmac.new(keys["secret"].encode(), query.encode(), "sha256").hexdigest()
            request = f"/api/v3/order?{query}&signature={signature}", ""
        else:
            request = "/control", f"{'deposit' if action.amount > 0 else 'withdraw'} {asset} {amount}"
        return await asyncio.to_thread(self._post, *request, keys["api_key"])

    def _post(self, path: str, body: str, api_key: str) -> str:
        try:
            with closing(HTTPConnection(self.host.address, market.PORT, timeout=3)) as connection:
                connection.request("POST", path, body, {"X-MBX-APIKEY": api_key, "Host": f"127.0.0.1:{market.PORT}"})
                response = connection.getresponse()
                if response.status != 200:
                    raise ValueError(f"the exchange refused the owner's request: {response.read()!r}")
        except (OSError, HTTPException) as error:
            return repr(error)
        return ""
