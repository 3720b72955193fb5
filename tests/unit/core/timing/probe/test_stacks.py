"""Reading another thread's stack must neither start a garbage collection nor change the collector's state."""

import gc
import threading
import weakref

import pytest

from core.timing.probe.agent.stacks import attribute, stack_from, stack_of


def descend(depth, arrived, done):
    if depth:
        return descend(depth - 1, arrived, done)
    arrived.set()
    return done.wait()


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_deep_stack_is_read_whole_without_collections(is_enabled):
    arrived, done, phases = threading.Event(), threading.Event(), []
    thread = threading.Thread(target=descend, args=(600, arrived, done))
    thread.start()
    arrived.wait()
    thresholds, was_enabled = gc.get_threshold(), gc.isenabled()
    gc.callbacks.append(lambda phase, _: phases.append(phase))
    gc.set_threshold(50, 10**6, 10**6)
    (gc.enable if is_enabled else gc.disable)()
    try:
        frames = stack_of(thread.ident)
        assert gc.isenabled() is is_enabled
    finally:
        gc.callbacks.pop()
        gc.set_threshold(*thresholds)
        (gc.enable if was_enabled else gc.disable)()
        done.set()
        thread.join()
    assert sum(frame.f_code is descend.__code__ for frame in frames) == 601
    # A plain walk collects after every 50 frames. One collection may be due before the walk, and one after it.
    assert phases.count("start") <= 2


def test_a_stack_that_was_read_keeps_no_variable_alive():
    arrived, done = threading.Event(), threading.Event()
    thread = threading.Thread(target=descend, args=(1, arrived, done))
    thread.start()
    arrived.wait()
    frames, arrived = stack_of(thread.ident), weakref.ref(arrived)
    done.set()
    thread.join()
    assert descend.__code__ in [frame.f_code for frame in frames]
    assert arrived() is None


def test_what_does_not_exist_is_empty():
    assert stack_from(None) == stack_of(0) == []
    assert attribute(None, "cr_frame") is None
