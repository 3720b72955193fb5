"""`--try` through the real probe. The `prove` tests count its verdicts over 100 seeded trials each."""

import socket
from contextlib import contextmanager

import psutil
import pytest

from core.observe.analysis.tries import TryTally
from core.observe.program.messages import Try
from core.observe.program.wire import Config
from tests.support.profiling import probed

TRIALS = 100

LOOP = """
    import os, random, sys, time

    def score(number, prices):
        total = 0.0
        for price in prices * 6:
            total += price * price
        return prices[0]

    def step(number):
        score(number, [random.random() for _ in range(random.randint(200, 400))])

    sys.modules["_tradetui_trial"].SHARE = 0.5  # Forks may take more of this program's time, to shorten the test.
    random.seed(int(os.environ["SEED"]))
    for number in range(int(os.environ["CALLS"])):
        step(number)
        if number > 20:
            time.sleep(0.0005)
"""

CANDIDATES = """
    import os
    WRONG = int(os.environ["SEED"]) % 50

    def equally_fast(number, prices):
        total = 0.0
        for price in prices * 6:
            total += price * price
        return prices[0]

    def faster(number, prices):
        total = 0.0
        for price in prices * 5:
            total += price * price
        return prices[0]

    def differs(number, prices):
        return prices[0] + (number % 50 == WRONG)

    def raises(number, prices):
        return prices[0] / (number % 50 != WRONG)
"""


@contextmanager
def trying(folder, source, new, old="bot:score", try_calls=0, **variables):
    """Start `source` with a try, and yield the program and its tally."""
    folder.mkdir(exist_ok=True)
    tally = TryTally(old, new)
    config = Config(cycles=("bot:step",), tries=((old, new),), find=False, try_calls=try_calls)
    with probed.started(folder, source, config, **variables) as program:
        program.on_message = lambda _, message: tally.add(message.report) if isinstance(message, Try) else None
        yield program, tally


@contextmanager
def scoring(folder, candidate, seed, calls):
    folder.mkdir(exist_ok=True)
    probed.write(folder, new=CANDIDATES)
    with trying(folder, LOOP, f"new:{candidate}", SEED=str(seed), CALLS=str(calls)) as started:
        yield started


def result_of_short_run(folder, candidate, seed, calls=10):
    with scoring(folder, candidate, seed, calls) as (program, tally):
        program.finish()
        assert (program.stdout, program.stderr, program.process.returncode) == ("", "", 0)
    return tally.result()


def orders_received(folder, seed):
    """Run a bot that sends orders in three ways, and return the orders that its venue has received."""
    source = """
        import os, random, socket
        session = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        session.connect("venue")

        def score(number, way):
            order = str(number).encode()
            try:
                if way == 0:
                    session.send(order)
                    return
                with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as each:
                    if way == 1:
                        each.connect("venue")
                        each.send(order)
                    else:
                        each.sendto(order, "venue")
            except OSError:
                pass

        def step(number, way):
            score(number, way)

        for number, way in enumerate(random.Random(int(os.environ["SEED"])).sample(range(3), 3)):
            step(number, way)
    """
    folder.mkdir(exist_ok=True)
    orders = []
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as venue, pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)  # The path of a Unix socket must be short.
        venue.bind("venue")
        venue.setblocking(False)
        with trying(folder, source, "bot:score", SEED=str(seed)) as (program, tally):
            program.finish()
        with pytest.raises(BlockingIOError):  # noqa: PT012
            while True:
                orders.append(venue.recv(10))
    assert (sum(dict(tally.result().not_compared).values()), tally.result().equal) == (3, None)
    return orders


@pytest.mark.slow
def test_a_function_that_sends_an_order_sends_it_once(tmp_path):
    assert orders_received(tmp_path, seed=1) == [b"0", b"1", b"2"]


@pytest.mark.slow
def test_a_run_of_a_few_milliseconds_gets_a_verdict(tmp_path):
    result = result_of_short_run(tmp_path, "faster", seed=1, calls=4)
    assert (result.calls, result.equal, result.not_compared) == (4, True, ())
    assert result.ratio_lo < result.ratio < result.ratio_hi


@pytest.mark.slow
def test_the_threads_of_a_fast_program_wait_until_each_of_the_first_calls_is_compared(tmp_path):
    source = """
        import sys
        from concurrent.futures import ThreadPoolExecutor
        sys.modules["_tradetui_trial"].COPIES_MAX = 4
        sys.modules["_tradetui_trial"].COPY_WAIT_MAX_NS = 60 * 10**9
        def score(number): return number
        def rarely_wrong(number): return number + (number == 7)
        def step(numbers): list(pool.map(score, numbers))
        with ThreadPoolExecutor(3) as pool:
            step(range(7)), step([7])
    """
    with trying(tmp_path, source, "bot:rarely_wrong", try_calls=8) as (program, tally):
        program.finish()
    assert (tally.result().calls, tally.result().first_difference) == (8, "result: old 7, new 8")


@pytest.mark.slow
def test_the_candidate_decides_only_while_its_switch_is_on_and_is_never_retried(tmp_path):
    source = """
        import sys, time
        from signal import double  # The program's own module, which the probe's imports must not hide.

        def score(price):
            print("old")
            return price

        def step():
            try:
                score(1)
            except KeyError:
                print("raised")
                return True

        step()
        print("new" in sys.modules, flush=True)
        input()
        while not step():
            time.sleep(0.01)
    """
    probed.write(tmp_path, signal="double = 2", new="def score(price):\n    print('new')\n    raise KeyError")
    with trying(tmp_path, source, "new:score") as (program, tally):
        program.until(lambda: tally.result().calls)
        assert program.stdout == "old\nFalse\n"
        program.program.set_switches(1)
        program.release()
        program.finish()
        assert program.stdout.endswith("new\nraised\n")
    assert tally.result().first_difference == "old returned 1, new raised KeyError"


@pytest.mark.slow
def test_a_hanging_copy_ends_when_the_program_is_killed(tmp_path):
    source = """
        import time
        def score(): pass
        def hangs(): time.sleep(600)
        def step(): score()
        step(), step()
        input()
    """

    def processes():
        found = psutil.process_iter(["cwd", "status"])
        return [each for each in found if each.info["cwd"] == str(tmp_path) and each.info["status"] != "zombie"]

    with trying(tmp_path, source, "bot:hangs") as (program, _):
        # The program, two copies and a worker.
        program.until(lambda: len(processes()) == 4 and program.cycles)
        program.process.kill()
        program.until(lambda: not processes())


@pytest.mark.prove
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(("candidate", "allowed"), [("equally_fast", range(10)), ("faster", range(80, 101))])
def test_how_often_a_function_is_called_faster(tmp_path, candidate, allowed):
    """`faster` does five sixths of the loop, so it is 1.2 times as fast."""
    results = [result_of_short_run(tmp_path / str(seed), candidate, seed) for seed in range(TRIALS)]
    count = sum(each.speed == "faster" for each in results)
    ratios = sorted(each.ratio for each in results)
    print(f"{candidate}: called faster in {count} of {TRIALS} trials; median ratio {ratios[TRIALS // 2]:.3f}")
    assert all(each.equal for each in results)
    assert count in allowed


@pytest.mark.prove
@pytest.mark.timeout(3600)
def test_a_fault_in_one_call_of_50_is_caught_within_500_compared_calls(tmp_path):
    needed = []
    for seed in range(TRIALS):
        candidate = "differs" if seed < TRIALS // 2 else "raises"
        with scoring(tmp_path / str(seed), candidate, seed, calls=10**9) as (program, tally):
            program.until(lambda tally=tally: tally.result().equal is False or tally.result().calls >= 500, 900)
        if tally.result().equal is False and tally.result().calls <= 500:
            needed.append(tally.result().calls)
    print(f"caught in {len(needed)} of {TRIALS} trials, after at most {max(needed)} compared calls")
    assert len(needed) >= 99


@pytest.mark.prove
@pytest.mark.timeout(3600)
def test_an_order_is_sent_once_in_every_trial(tmp_path):
    assert all(orders_received(tmp_path / str(seed), seed) == [b"0", b"1", b"2"] for seed in range(TRIALS))
