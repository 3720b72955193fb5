"""Loops with a known split of time: `known_split.py KIND SECONDS`.

Each stage and cycle measures itself, so the truth holds on a busy machine too. At the end the program prints one JSON
object per cycle, with the seconds of each stage and of the whole `cycle`. Stages are called through `getattr` with
computed names, so only sampling can find them; `direct` calls its stages by name.
"""

import asyncio
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter

truth = []
module = sys.modules[__name__]


def compute(name, ms):
    began = perf_counter()
    while perf_counter() < began + ms / 1e3:
        pass
    truth[-1][name] = truth[-1].get(name, 0) + perf_counter() - began


def wait(name, ms):
    began = perf_counter()
    time.sleep(ms / 1e3)
    truth[-1][name] = perf_counter() - began


def do_fetch():
    wait("do_fetch", 3)


def do_indicators():
    compute("do_indicators", 4)


def do_risk():
    compute("do_risk", 0.8)


def do_orders():
    compute("do_orders", 1.5)


def do_log():
    compute("do_log", 0.1)


def do_rebalance():
    compute("do_rebalance", 40)


async def async_fetch():
    began = perf_counter()
    await asyncio.sleep(0.003)
    truth[-1]["async_fetch"] = perf_counter() - began


async def async_send():
    began = perf_counter()
    await asyncio.sleep(0.001)
    truth[-1]["async_send"] = perf_counter() - began


def direct():
    began = perf_counter()
    do_fetch()
    do_indicators()
    do_risk()
    if len(truth) % 12 == 0:
        do_rebalance()
    truth[-1]["cycle"] = perf_counter() - began


def plain():
    began = perf_counter()
    for name in ("fetch", "indicators", "risk", "orders", "log"):
        getattr(module, f"do_{name}")()
    truth[-1]["cycle"] = perf_counter() - began


def rare():
    began = perf_counter()
    for name in ("fetch", "risk", *["rebalance"] * (len(truth) % 25 == 0)):
        getattr(module, f"do_{name}")()
    truth[-1]["cycle"] = perf_counter() - began


async def tasks():
    began = perf_counter()
    await asyncio.gather(getattr(module, "async_" + "fetch")())
    for name in ("indicators", "risk", "log"):
        getattr(module, f"do_{name}")()
    await asyncio.wait([asyncio.ensure_future(getattr(module, "async_" + "send")())])
    truth[-1]["cycle"] = perf_counter() - began


def threads():
    began = perf_counter()
    for name in ("fetch", "indicators", "orders"):
        pool.submit(getattr(module, f"do_{name}")).result()
    getattr(module, "do_" + "risk")()
    truth[-1]["cycle"] = perf_counter() - began


async def main(step, seconds):
    end = perf_counter() + seconds
    while perf_counter() < end:
        truth.append({})
        if (result := step()) is not None:
            await result


if __name__ == "__main__":
    with ThreadPoolExecutor(2) as pool:
        asyncio.run(main(getattr(module, sys.argv[1]), float(sys.argv[2])))
    print(json.dumps(truth))
