"""Work that a cycle hands to threads runs, and counts for that cycle, whoever else wraps threads and executors."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.observe.program.messages import Notice
from tests.support.profiling.probed import PYTHON, run, write

pytestmark = pytest.mark.slow

REPORTER = """
import functools, threading
from concurrent.futures import Future, ThreadPoolExecutor
from multiprocessing.pool import Pool

seen, originals = [], {}

def replace_run(thread):
    "Call `run` as an unbound method, as sentry-sdk does."
    method = getattr(thread.run, "__func__", thread.run)
    thread.run = lambda: method(thread)

def note_job(pool, function, *args):
    seen.append(function.__name__)

def decorated(plain, before):
    @functools.wraps(plain)
    def wrapper(*args, **kwargs):
        before(*args)
        return plain(*args, **kwargs)
    return wrapper

def opaque(plain, before):
    key = len(originals)
    originals[key] = plain, before
    def wrapper(*args, **kwargs):
        originals[key][1](*args)
        return originals[key][0](*args, **kwargs)
    return wrapper

def descriptor(plain, before):
    return functools.partialmethod(opaque(plain, before))

def install(wrap):
    threading.Thread.start = wrap(threading.Thread.start, replace_run)
    ThreadPoolExecutor.submit = wrap(ThreadPoolExecutor.submit, note_job)
    Future.add_done_callback = wrap(Future.add_done_callback, id)
    Pool.apply_async = wrap(Pool.apply_async, id)
"""

BOT = """
import reporter, threading
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

sent = []
def send(route): sent.append(route)
def step():
    thread = threading.Thread(target=send, args=("thread",))
    thread.start()
    thread.join()
    with ThreadPoolExecutor(1) as executor:
        executor.submit(send, "executor").add_done_callback(fn=id)
    pool.apply_async(func=send, args=("pool",)).get()
    print(sent, reporter.seen, thread.run.__name__)
with ThreadPool(1) as pool:
    step()
"""


@pytest.mark.parametrize("is_probe_first", [True, False])
@pytest.mark.parametrize("wrapper", ["decorated", "opaque", "descriptor"])
@pytest.mark.ci_cases("decorated-True", "descriptor-True", "opaque-True")
def test_other_wrappers_of_threads_and_pools_keep_working(tmp_path: Path, wrapper: str, is_probe_first: bool) -> None:
    write(tmp_path, reporter=REPORTER)
    steps = ["import site; site.main()", f"import reporter; reporter.install(reporter.{wrapper})"]
    if not is_probe_first:
        steps.reverse()
    probed = run(tmp_path, BOT, "bot:send", argv=[PYTHON, "-S", "-c", "; ".join([*steps, "import bot"])])
    assert (probed.stdout, probed.stderr) == ("['thread', 'executor', 'pool'] ['send'] <lambda>\n", "")
    assert [probed.calls(cycle) for cycle in probed.cycles] == [{">send": 3}]
    assert probed.of(Notice) == []


def test_run_may_be_wrapped_while_the_thread_starts(tmp_path: Path) -> None:
    write(tmp_path, reporter=REPORTER)
    source = """
        import reporter, threading
        threading.Thread._bootstrap = reporter.decorated(threading.Thread._bootstrap, reporter.replace_run)
        def send(): print("sent")
        def step():
            thread = threading.Thread(target=send)
            thread.start()
            thread.join()
        step()
    """
    probed = run(tmp_path, source, "bot:send")
    assert (probed.stdout, probed.stderr, probed.calls(probed.cycles[0])) == ("sent\n", "", {">send": 1})


def test_a_thread_that_cannot_start_is_left_unchanged(tmp_path: Path) -> None:
    source = """
        import threading
        def refuse(*args, **kwargs): raise RuntimeError("can't start new thread")
        threading._start_new_thread = threading._start_joinable_thread = refuse
        def step():
            thread = threading.Thread()
            try: thread.start()
            except RuntimeError: print("run" in vars(thread))
        step()
    """
    assert run(tmp_path, source).stdout == "False\n"
