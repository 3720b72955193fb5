"""Only the stacks of threads that have run are read again."""

import queue
import sys
import threading

import pytest

from core.timing.probe.agent.pacing import threads as module
from core.timing.probe.agent.pacing.threads import ThreadStacks
from tests.support.waiting import block_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports other threads' processor time")


def handle(inbox):
    inbox.get()


def listen(inbox):
    if inbox.get():
        handle(inbox)


@pytest.fixture
def inboxes():
    """Start 20 idle threads, and yield their inboxes by thread id."""
    queues = [queue.SimpleQueue() for _ in range(20)]
    threads = [threading.Thread(target=listen, args=(inbox,)) for inbox in queues]
    for thread in threads:
        thread.start()
    yield {thread.ident: inbox for thread, inbox in zip(threads, queues, strict=True)}
    for thread, inbox in zip(threads, queues, strict=True):
        inbox.put(False)
        thread.join()


def innermost(stacks, inboxes, wanted=()):
    found = stacks.read(wanted)
    return sorted(found[thread][-1].f_code.co_name for thread in inboxes if found.get(thread))


def test_one_idle_thread_stands_for_all_and_none_is_read_again(inboxes, monkeypatch):
    stacks = ThreadStacks({})
    walked = set()
    stack_of = module.stack_of
    monkeypatch.setattr(module, "stack_of", lambda thread: walked.add(thread) or stack_of(thread))

    def is_settled():
        walked.clear()
        return innermost(stacks, inboxes) == ["listen"] and walked.isdisjoint(inboxes)

    block_until(is_settled)
    assert innermost(stacks, inboxes, wanted=inboxes) == ["listen"] * 20


def test_an_idle_thread_is_followed_when_it_moves_on_and_ends(inboxes):
    stacks = ThreadStacks({})
    block_until(lambda: innermost(stacks, inboxes) == ["listen"])
    thread, inbox = next(iter(inboxes.items()))
    inbox.put(True)
    block_until(lambda: sys._current_frames()[thread].f_code is handle.__code__)
    assert "handle" in innermost(stacks, inboxes)
    assert stacks.used_ns[thread] > 0
    inbox.put(False)
    block_until(lambda: innermost(stacks, inboxes) == ["listen"])


def test_without_clocks_every_thread_is_read(inboxes, monkeypatch):
    monkeypatch.setattr(module, "_cpu_ns", lambda native_id: -1)
    stacks = ThreadStacks({})
    for _ in range(3):
        assert stacks.read(()).keys() >= inboxes.keys()
    assert stacks.used_ns == {}
