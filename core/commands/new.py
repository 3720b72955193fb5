"""`tradetui new strategy NAME`: writes a commented strategy template and its test."""

from __future__ import annotations

import argparse
import keyword
from pathlib import Path
from typing import Final

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.session.settings import ConfigError

STRATEGY: Final = '''\
"""What this strategy does, in a sentence.

See its result:  tradetui backtest --strategy {module}.py
Trade with it:   tradetui --strategy {module}.py
"""

import numpy as np

from tradetui import Market, Strategy, Targets, parameter


class {name}(Strategy):
    steps = parameter(20, low=2, high=60)  # `tradetui backtest --grid steps=10:60:10` tries several values
    # history = 500  # if `signals` needs more bars than the default of 252

    def start(self, market: Market) -> None:
        """Called once, with up to 1,000 bars before the first step. Delete this method if you do not need it.

        To fit a model here, set `fit_history` and `refit_every`, so that every session fits on the same bars.
        """

    def signals(self, market: Market) -> Targets:
        """Return a signal from 0 (hold nothing) to 1 (a full position) for each instrument.

        A negative signal sells short, which needs `--account margin`.
        A full position is small, unless you give `Targets` its `sizes`. It also takes limit prices and other exits.
        To keep a value for later steps, declare it in the class with `remembered`.
        """
        closes = market.closes  # one row per instrument; the last column is the current step
        with self.span("mean"):  # times these lines in the monitor and in reports
            mean = closes[:, -self.steps :].mean(axis=1)
            # For other indicators, `pip install TA-Lib` and `import talib`:
            # mean = np.array([talib.EMA(row, timeperiod=self.steps)[-1] for row in closes])
        signals = dict(zip(market.symbols, np.where(closes[:, -1] > mean, 1.0, 0.0).tolist()))
        # Close a position as soon as it has lost 5 %.
        return Targets(signals, stop_loss=0.05)
'''

TEST: Final = '''\
"""{name} on made-up prices: pytest test_{module}.py"""

import numpy as np
from tradetui import Market

from {module} import {name}


def test_it_holds_only_what_rises() -> None:
    up = np.linspace(100.0, 130.0, 100)
    market = Market([up, up[::-1]], ["UP", "DOWN"])
    strategy = {name}()
    strategy.start(market)
    assert strategy.signals(market).signals == {{"UP": 1.0, "DOWN": 0.0}}
'''


def add_new_command(commands: Commands) -> None:
    new = add_command(
        commands,
        "new",
        "create starter files, such as a strategy, from a template",
        example="tradetui new strategy my_idea",
    )
    kinds = new.add_subparsers(dest="kind", metavar="KIND", required=True)
    strategy = add_command(
        kinds,
        "strategy",
        "create a template for a strategy of your own, with a test",
        example="tradetui new strategy my_idea",
    )
    strategy.add_argument(
        "name",
        metavar="NAME",
        help="name of the strategy; my_idea writes my_idea.py and test_my_idea.py in the current folder",
    )
    strategy.set_defaults(run=_new)


def _new(arguments: argparse.Namespace, console: Console) -> int:
    files = new_strategy(arguments.name, Path())
    console.print(
        f"wrote {files[0]} and {files[1]}; see the strategy's result with `tradetui backtest --strategy {files[0]}`"
    )
    return 0


def new_strategy(name: str, folder: Path) -> tuple[Path, Path]:
    """Write the strategy and its test. Raises ConfigError if `name` is not a module name or a file exists."""
    module = name.removesuffix(".py")
    if not module.isidentifier() or keyword.iskeyword(module) or module == "tradetui":
        raise ConfigError(f"NAME {name!r}: must be a name for a Python module, such as my_idea")
    files = folder / f"{module}.py", folder / f"test_{module}.py"
    for file in files:
        if file.exists():
            raise ConfigError(f"{file} exists already; choose another NAME or remove the file")
    words = {"module": module, "name": "".join(word[:1].upper() + word[1:] for word in module.split("_"))}
    for file, text in zip(files, (STRATEGY, TEST), strict=True):
        file.write_text(text.format(**words), encoding="utf-8")
    return files
