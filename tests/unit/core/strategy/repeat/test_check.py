"""The repeat check of a backtest names the true cause of a difference, raises no false alarm, and has no effects."""

from __future__ import annotations

import os
import re
import socket
import tempfile
import threading
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest

from core.commands.backtest import repeat
from core.commands.new import new_strategy
from core.public.tradetui import backtest
from core.strategy.api import Strategy
from core.strategy.child_process import ChildProcess
from core.strategy.repeat.confinement import landlock_version
from tests.support.market.backtests import day
from tests.support.paths import REPOSITORY

pytestmark = pytest.mark.slow

CODE = """\
import datetime, os, socket, time
import numpy as np
from tradetui import Strategy, Targets, parameter, remembered
SEEN = {{}}
class Mine(Strategy):
    {declared}
    def start(self, market):
        self.calls = 0
        {start}
    def signals(self, market):
        self.calls += 1  # This state does not affect the result.
        close = market.closes[:, -1]
        rises = close > market.closes[:, -4:].mean(axis=1)
        {signals}
        return Targets(rises * 1.0, sizes=0.1, rebalance=False)
"""
AVERAGE = "self.mean = close if self.mean is None else 0.9 * self.mean + 0.1 * close; rises = close > self.mean"
GUARD = "rises &= market.equity > 0.995 * self.initial"
CAUSES = {
    "attribute": ({"start": "self.mean = None", "signals": AVERAGE}, r"on self\.mean, which.*`mean = remembered"),
    "global": ({"signals": "rises = close > SEEN.get('last', close); SEEN['last'] = close"}, "on SEEN, which"),
    "equity": ({"start": "self.initial = market.equity", "signals": GUARD}, r"self\.initial, which start\(\) takes"),
    "bars": (
        {"start": "self.mean = market.closes.mean(axis=1)", "signals": "rises = close > self.mean"},
        r"the bars in start\(\).*`refit_every`",
    ),
    "datetime": ({"signals": "rises &= datetime.datetime.now().hour < 12"}, "the computer's clock"),
    "time": ({"signals": "rises &= time.gmtime().tm_wday < 5"}, "the computer's clock"),
    "chance": ({"signals": "rises = np.random.rand(len(market)) > 0.5"}, "on chance"),
    "seeded chance": ({"start": "np.random.seed(1)", "signals": "rises = np.random.rand(5) > 0.5"}, "on chance"),
    "set": (  # The set changes at each bar, because one set can have the same order under pytest's random hash seed.
        {"signals": "_, first = {(str(market.time), name) for name in market.symbols}.pop(); "
         "rises = np.array(market.symbols) == first"},
        "the order of a set",
    ),
    "file": (
        {"start": "open('count', 'a').close()", "signals": "n = len(open('count').read()); rises &= n % 3 == 0; "
         "open('count', 'w').write('x' * (n + 1))"},
        "its own file count",
    ),
}  # fmt: skip
HARMLESS = {
    "step": {"signals": "rises &= market.step % 2 == 0"},
    "remembered rows": {"declared": "mean = remembered(None)", "signals": AVERAGE},
    "remembered equity": {
        "declared": "initial = remembered(0.0)",
        "start": "self.initial = market.equity",
        "signals": GUARD,
    },
    "refit": {
        "declared": "fit_history = 100; refit_every = 24",
        "start": "self.mean = market.closes.mean(axis=1) + np.random.rand()",
        "signals": "rises = close > self.mean",
    },
    "cache": {"signals": "rises = SEEN.setdefault(market.time, rises)"},
    "entry price": {"signals": "rises |= (close < market.entry_prices) & (market.bars_held < 9)"},
    "indicators": {"signals": "rises = (market.indicators.rsi < 45) & (market.inputs.returns[-1] < 1)"},
}  # fmt: skip


@pytest.fixture(autouse=True)
def _prices(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    closes = 100 * np.exp(np.random.default_rng(1).normal(0.0, 0.02, (760, 5)).cumsum(axis=0))
    rows = [f"{day(row)},{','.join(f'{each:.2f}' for each in prices)}" for row, prices in enumerate(closes)]
    Path("prices.csv").write_text("\n".join(("date,AAPL,BTCUSDT,JNJ,KO,MSFT", *rows)), encoding="utf-8")


def write(declared="", start="", signals=""):
    Path("mine.py").write_text(CODE.format(declared=declared, start=start, signals=signals), encoding="utf-8")
    return "mine.py"


def findings(strategy, **options):
    warnings = backtest(strategy, "prices.csv", **options)["warnings"]
    return [text for text in warnings if " depends on " in text or "repeat check" in text]


@pytest.mark.parametrize("case", CAUSES)
@pytest.mark.ci_cases(*CAUSES.keys() - {"attribute", "time"})
def test_the_true_cause_is_named_with_the_first_difference(case):
    parts, cause = CAUSES[case]
    (finding,) = findings(write(**parts))
    assert re.search(cause, finding)
    assert re.search(r"`signals` of \w+ is \d instead of \d on 202\d-\d\d-\d\d", finding)


def test_two_causes_are_both_named():
    signals = f"{AVERAGE}; rises ^= time.gmtime().tm_hour < 12"
    state, clock = findings(write(start="self.mean = None", signals=signals))
    assert "self.mean" in state
    assert "clock" in clock


@pytest.mark.parametrize("case", HARMLESS)
@pytest.mark.ci_cases("remembered rows", "refit", "entry price")
def test_no_false_alarm(case):
    assert findings(write(**HARMLESS[case])) == []


def manual_strategies():
    """Return the code of each strategy in the manual that needs neither PyTorch, TA-Lib nor a project."""
    docs = REPOSITORY / "docs"
    found = {file.stem: file.read_text(encoding="utf-8") for file in sorted(docs.glob("examples/*.py"))}
    for page in (*sorted(docs.glob("guides/*.md")), docs / "reference/strategies.md"):
        for block in re.findall(r"```python\n(.*?)```", page.read_text(encoding="utf-8"), re.DOTALL):
            if name := re.search(r"^class (\w+)\(Strategy\)", block, re.MULTILINE):
                found[f"{page.stem}-{name[1]}"] = block
    return {name: code for name, code in found.items() if not re.search(r"import torch|import talib|from \.\.", code)}


@pytest.mark.parametrize("name", ["template", *manual_strategies()])
def test_the_template_and_the_manuals_strategies_get_no_warning(name, tmp_path):
    file, _ = new_strategy("mine", tmp_path)
    if name != "template":
        file.write_text(manual_strategies()[name], encoding="utf-8")
    assert findings(file, account="margin") == []


def test_a_class_from_a_notebook_is_checked_too():
    class Counting(Strategy):
        count = 0

        def signals(self, market):
            self.count += 1
            return np.full(len(market), self.count % 7 < 3)

    (finding,) = findings(Counting)
    assert finding.startswith("Counting depends on self.count")
    Counting.lock = threading.Lock()
    (finding,) = findings(Counting)
    assert "its class cannot be passed to another process" in finding


def test_a_helpers_state_is_found_and_a_library_in_the_project_is_imported_once(monkeypatch):
    Path("libraries/once-1.0.dist-info").mkdir(parents=True)
    Path("libraries/once.py").write_text("import sys\nassert not hasattr(sys, 'once')\nsys.once = 1", encoding="utf-8")
    Path("counting.py").write_text("count = 0", encoding="utf-8")
    monkeypatch.syspath_prepend(Path("libraries").resolve())
    monkeypatch.setattr("sys.once", 0, raising=False)
    monkeypatch.delattr("sys.once")
    (finding,) = findings(write(signals="import counting, once; counting.count += 1; rises &= counting.count % 3 == 0"))
    assert "depends on counting.count" in finding


def test_a_search_checks_only_its_choice():
    strategy = write(declared="every = parameter(2)", signals="rises &= self.calls % self.every == 0")
    assert len(findings(strategy, grid="every=2/3/4", processes=1)) == 1


def test_a_slow_start_is_not_repeated_and_a_slow_check_ends(monkeypatch):
    monkeypatch.setattr(repeat, "LIMIT_MIN_S", 0.2)
    monkeypatch.setattr(repeat, "LIMIT_SHARE", 0.0)
    monkeypatch.setenv("BACKTEST_PID", str(os.getpid()))
    in_check = "str(os.getpid()) != os.environ['BACKTEST_PID']"
    for parts in ({"start": "time.sleep(1)"}, {"signals": f"time.sleep(1000 * ({in_check}))"}):
        (finding,) = findings(write(**parts))
        assert "did not finish" in finding
        assert "it needs more than 0.2 s" in finding


def test_the_check_writes_no_file_and_sends_no_message():
    with socket.socket(type=socket.SOCK_DGRAM) as receiver:
        receiver.bind(("127.0.0.1", 0))
        receiver.setblocking(False)
        send = f"socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', {receiver.getsockname()})"
        start = "self.log = open('log', 'w', buffering=1)"
        assert findings(write(start=start, signals="print(market.step, file=self.log)")) == []
        logged = Path("log").read_text(encoding="utf-8").split()
        assert logged == list(map(str, range(max(len(logged), 500))))
        (finding,) = findings(write(start=send))
        assert "mine.py contacts 127.0.0.1, so its steps could not all be repeated" in finding
        receiver.recv(1)  # the backtest's own
        with pytest.raises(BlockingIOError):
            receiver.recv(1)


def test_the_check_touches_no_file():
    Path("stamp").touch()
    os.utime("stamp", (0, 0))
    (finding,) = findings(write(start="os.utime('stamp', (0, os.path.getmtime('stamp') + 1))"))
    assert "mine.py changes stamp" in finding
    assert os.path.getmtime("stamp") == 1


def test_a_database_is_an_effect_and_no_dependence():
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        start = f"import sqlite3; sqlite3.connect('{folder}/log').execute('pragma user_version = 1')"
        (finding,) = findings(write(start=start))
    assert "so its steps could not all be repeated" in finding


@pytest.mark.skipif(not landlock_version(), reason="needs Linux with Landlock")
def test_native_code_cannot_overwrite_a_file():
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # `tmp_path` may be in /dev/shm, which stays writable.
        file = Path(folder, "model")
        opened = f"libc.open({bytes(file)}, os.O_WRONLY | os.O_APPEND)"
        start = f"import ctypes; libc = ctypes.CDLL(None); libc.write({opened}, b'x', 1)"
        file.touch()
        assert findings(write(start=start)) == []
        assert file.read_bytes() == b"x"


CELL = """\
import functools, time
import numpy as np
@functools.cache
def weights(count):
    return np.ones(count) / count
SEEN = []
def is_due():
    SEEN.append(1)
    return len(SEEN) % 3 == 0
class Cell(Strategy):
    @functools.cached_property
    def length(self):
        return 10
    @functools.lru_cache(maxsize=2)
    def twice(self, value):
        return 2 * value
    def signals(self, market):
        rises = market.closes[:, -1] > market.closes[:, -self.length :] @ weights(self.twice(5))
        {signals}
        return rises
"""
NEW_ATTRIBUTE = "Cell.count = getattr(Cell, 'count', 0) + 1; rises &= Cell.count % 3 == 0"


def class_in_a_cell(signals=""):
    names = {"__name__": "__main__", "Strategy": Strategy}
    exec(CELL.format(signals=signals), names)
    return names["Cell"]


@pytest.mark.parametrize(
    ("signals", "causes"),
    [
        ("", []),
        ("rises &= time.gmtime().tm_wday < 5", ["the computer's clock"]),
        (NEW_ATTRIBUTE, ["Cell.count"]),
        ("rises &= is_due()", ["SEEN"]),
    ],
    ids=["pure", "clock", "class attribute", "a helper's global"],
)
def test_a_class_with_cached_helpers_is_judged_like_any_other(signals, causes):
    assert [re.match(r"Cell depends on ([^:,]+)", text)[1] for text in findings(class_in_a_cell(signals))] == causes


def test_a_class_that_cannot_be_unpickled_is_unchecked():
    strategy = class_in_a_cell()
    strategy.model = type("Model", (), {"__reduce__": lambda _: (int, ("unknown",))})()
    (finding,) = findings(strategy)
    assert "did not finish" in finding
    assert "its class cannot be passed to another process (ValueError" in finding


def test_only_a_changed_backtest_is_checked_again(monkeypatch):
    def findings_and_children(strategy, **options):
        with patch("core.strategy.repeat.check.ChildProcess", wraps=ChildProcess) as child:
            return findings(strategy, **options), child.call_count

    monkeypatch.setattr(repeat, "_CHECKED", {})
    assert findings_and_children(class_in_a_cell()) == ([], 1)
    assert findings_and_children(class_in_a_cell()) == ([], 0)
    strategy = write(declared="every = parameter(1)", signals="rises &= self.calls % self.every == 0")
    assert findings_and_children(strategy) == ([], 1)
    (finding,), _ = findings_and_children(strategy, parameters={"every": 2})
    assert findings_and_children(strategy, parameters={"every": 2}) == ([finding], 0)
