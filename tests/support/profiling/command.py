"""A small bot, and the means to run `tradetui profile` on it."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any

TRADETUI = str(Path(sys.executable).with_name("tradetui"))

BOT = '''\
import os, signal, sys, time

def fetch():
    time.sleep(0.001)

def score(count):
    return sum(k * k for k in range(count))

def unused():
    pass

class Bot:
    def step(self):
        fetch()
        return score(2_000) + score(10)

def run(cycles):
    bot = Bot()
    for _ in range(cycles):
        bot.step()

def run_until(name):
    """Run cycles until the file `name` exists; the file `started` tells that the first ones are done."""
    run(3)
    open("started", "w").close()
    while not os.path.exists(name):
        run(1)
        time.sleep(0.01)

'''
CYCLE = ("--cycle", "bot:Bot.step")


def write_bot(folder: Path, ending: str) -> tuple[str, ...]:
    """Write `bot.py`, which ends with the code `ending`, and return the command that runs it in `folder`."""
    (folder / "bot.py").write_text(f"{BOT}{ending}\n", encoding="utf-8")
    return sys.executable, "bot.py"


def without_growth(errors: str) -> str:
    """Remove the lines about stages that grew. An overloaded machine can cause them in any run of several seconds."""
    return re.sub(r"(?m)^tradetui: .* (slowed|went) from .* between cycles .*\n", "", errors)


def result_in(folder: Path) -> dict[str, Any]:
    """Read the file of `--json result.json`."""
    return json.loads((folder / "result.json").read_text(encoding="utf-8"))
