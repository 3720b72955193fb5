"""Single comparisons in real forked copies, and the choice of calls in virtual time."""

import json
import random
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from core.timing.probe import trial
from core.timing.probe.forked.comparison import KEEPS_STATE
from core.timing.probe.trial import ALLOWANCE_NS, SHARE, Sampler
from tests.support import trying
from tests.support.profiling.probed import PYTHON

pytestmark = pytest.mark.slow


def run(name, folder):
    program = Path(trying.__file__).with_name(f"{name}.py")
    return subprocess.run([PYTHON, program], cwd=folder, capture_output=True, text=True, timeout=200, check=True)


def verdict(report):
    (kind,) = report.keys() & {"equal", "difference", "not_compared", "error"}
    return "equal" if kind == "equal" else f"{kind}: {report[kind]}"


def test_pairs_of_functions(tmp_path):
    reports = json.loads(run("pairs", tmp_path).stdout)
    assert reports.pop("imported") == []
    hung = "not_compared: the new function hung in the copy and was ended"
    equal = ["equal", "keyword", "tolerance", "both raise", "generator argument", "state", "self", "imports script"]
    assert {name: verdict(report) for name, report in reports.items()} == {
        **dict.fromkeys([*equal, "seeds", "global", "dictionary cache", "lru cache", "shared cache"], "equal"),
        **dict.fromkeys(["other default", "numba cache"], "equal"),
        "only a global": "difference: global counter: old 4, new 3",
        "queue": "difference: global orders.queue[0][0]: old 'buy', new 'sell'",
        "list and generator": "difference: result: old list of 2, new generator",
        "large result": "not_compared: the result is too large",
        "result": "difference: result: old 4, new 6",
        "rounding": "difference: result: old 4.0, new 4.000000000001; this call is equal with --tolerance 1e-9",
        "raises": "difference: old returned 4, new raised ValueError: no price",
        "other exception": "difference: old raised ValueError: no price, new raised KeyError: 'no price'",
        "exits": "difference: the new function ended the process (exit code 3)",
        "argument": "difference: argument prices[0]: old 3, new 1",
        "other self": "difference: argument self.fills[0]: old 5, new -5",
        "time stamp and result": "difference: result['price']: old 4, new 6",
        "time stamp": "not_compared: result['at'] differs between two runs of the old function itself; "
        "nothing else differed",
        "generator result": "not_compared: result is a generator, which cannot be compared",
        "only in the copy": "not_compared: the old function raised OSError in the copy, but not in the program",
        "coroutine": "not_compared: a coroutine function can be switched, but not compared",
        "hangs": hung,
        "spins": hung,
        "no module": "error: no module named absent: put it in the working directory, next to the old function's "
        "file, or on the program's PYTHONPATH",
        "no function": "error: __main__:tripel was not found; near matches: triple, trial, time",
        "broken module": "error: importing broken failed: ZeroDivisionError: division by zero",
    }
    for name in ("dictionary cache", "lru cache", "shared cache"):
        # A miss sleeps for 2 ms, so no timed call was a hit.
        assert min(reports[name]["old_ns"], reports[name]["new_ns"]) > 1e6
    noted = {name for name, report in reports.items() if KEEPS_STATE in report.get("notes", ())}
    assert noted == {"dictionary cache", "lru cache"}
    assert reports["state"]["notes"] == reports["self"]["notes"] == []
    assert reports["global"]["notes"] == [
        "these globals differ afterwards, which does not count as a difference: counter"
    ]
    assert reports["other default"]["notes"] == [
        "the parameter factor=2 became factor=3, but the new function got the old one's value"
    ]
    assert "cannot be repeated" in reports["generator argument"]["notes"][-1]


def test_numba_has_the_methods_that_a_copy_replaces():
    from numba.core import caching

    assert callable(caching._CacheLocator.ensure_cache_path)
    assert callable(caching.Cache.save_overload)


def test_effects_happen_once_and_a_swallowed_refusal_is_not_compared(tmp_path):
    done = run("effects", tmp_path)
    old, new = "not_compared: the old function ", "not_compared: the new function "
    changes = "creates, renames, deletes or changes a file"
    assert {name: (verdict(report), seen) for name, (report, seen) in json.loads(done.stdout).items()} == {
        "send": (old + "writes to an open socket or pipe", "buy"),
        "receive": (old + "reads from an open socket, pipe or terminal", "ck"),
        "connect": (old + "uses the network", 1),
        "datagram": (old + "uses the network", "buy"),
        "open": (old + "writes to a file", "buy"),
        "buffered": (old + "writes to a file", "start buy\n"),
        "raw": (old + "writes to a file", "buy"),
        "read": ("equal", "cdef"),
        "print": ("equal", None),
        "log": ("equal", "buy\n"),
        "signal": (old + "sends a signal", 1),
        "subprocess": (old + "starts a process", "buy"),
        "shared memory": (old + "crashed, probably by writing to shared memory", 1),
        "sqlite delete": (old + "uses an SQLite database", 1),
        "sqlite wal": (old + "uses an SQLite database", 1),
        "sqlite connect": (old + "uses an SQLite database", 1),
        "rename": (new + changes, True),
        "delete": (new + changes, True),
        "create": (new + changes, False),
        "process": (new + "starts a process", False),
    }
    assert done.stderr == "buy\n"


def test_the_program_does_not_see_the_copy(tmp_path):
    done = run("watchful", tmp_path)
    assert done.stdout == "buffered\ncalled\nexit handler\n"
    generator = random.Random(7)
    generator.random()
    assert json.loads(done.stderr) == {
        "equal": True,
        "child": None,
        "signals": [],
        "random": generator.random(),
        "same filters": True,
        "same descriptors": True,
        "blocked": [],
    }


def first_calls(monkeypatch, report, copy_s):
    """Make 600 instant calls in virtual time, without sampling. Return the copies' turns and the delay in seconds."""
    now_ns, turns = [0], []

    class Copy:
        real_call, started_ns = (0.0, False), None

        def start(self, turn):
            self.started_ns = now_ns[0]
            turns.append(turn)

        def report(self):
            return dict(report) if now_ns[0] - self.started_ns >= copy_s * 1e9 else None

        def close(self):
            pass

    monkeypatch.setattr(trial, "_trials", [])
    monkeypatch.setattr(trial, "_copies_max", lambda: 1)
    monkeypatch.setattr(trial, "monotonic_ns", lambda: now_ns[0])
    monkeypatch.setattr(trial, "sleep", lambda _: now_ns.append(now_ns.pop() + round(min(copy_s, 0.1) * 1e9)))
    monkeypatch.setattr(Sampler, "take", lambda *_: False)
    tried = trial.Trial("a:f", "b:f", 0.0, 500)
    monkeypatch.setattr(tried, "_fork", lambda _: tried._copies.append(Copy()))
    for _ in range(600):
        tried.fork(verdict, (), {})
    return turns, now_ns[0] / 1e9


@pytest.mark.parametrize(
    ("report", "copy_s", "copies", "delay_s"),
    [
        ({"equal": True}, 0.01, 500, 4.99),
        ({"equal": True}, 3.0, 500, 1497.0),
        ({"difference": "result"}, 1.0, 1, 1.0),
        ({"not_compared": "it hung", "hung": True}, 5.0, 1, 5.0),
        ({"not_compared": "it uses the network"}, 0.1, 20, 2.0),
    ],
)
def test_the_wait_for_the_first_calls_ends_with_the_last_of_them_or_with_a_verdict(
    monkeypatch, report, copy_s, copies, delay_s
):
    turns, waited_s = first_calls(monkeypatch, report, copy_s)
    assert (len(turns), waited_s) == (copies, delay_s)
    assert all(turn.is_urgent for turn in turns)
    assert all(turn.is_timed for turn in turns[: trial.TIMED_CALLS])


def sampled(times_ns, cost_ns, seed=1):
    """Return the indices of the calls that are compared, if calls come at `times_ns`."""
    sampler, taken = Sampler(0, seed), []
    for index, now_ns in enumerate(times_ns):
        sampler.tick(now_ns)
        sampler.countdown -= 1
        if sampler.countdown <= 0 and sampler.take(now_ns, has_room=True):
            sampler.charge(cost_ns)
            taken.append(index)
    return taken


def test_forks_use_their_share_of_the_time_and_no_more():
    budget_ns = ALLOWANCE_NS + SHARE * 100e9
    assert 0.9 * budget_ns < 5e6 * len(sampled(range(0, 100 * 10**9, 10**6), 5e6)) <= budget_ns + 5e6


@pytest.mark.parametrize("pause_ns", [0, 10**8, 10**9])
def test_every_position_in_a_periodic_loop_is_sampled(pause_ns):
    times_ns = [cycle * (pause_ns + 50 * 10**5) + call * 10**5 for cycle in range(1500) for call in range(50)]
    taken = sampled(times_ns, 20e6 if pause_ns else 1e6)
    by_tenth = Counter(index % 50 // 5 for index in taken)
    assert min(by_tenth[tenth] for tenth in range(10)) > len(taken) / 25


def test_sampling_resumes_when_a_fast_loop_becomes_slow():
    times_ns = [*range(0, 2 * 10**9, 10**4), *range(60 * 10**9, 3600 * 10**9, 60 * 10**9)]
    assert sampled(times_ns, 50e6)[-20:] == list(range(len(times_ns) - 20, len(times_ns)))
