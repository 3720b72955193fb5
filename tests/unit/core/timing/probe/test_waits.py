"""What real threads and tasks are found to wait for."""

import asyncio
import os
import select
import socket
import subprocess
import threading
import time
from collections import defaultdict
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from core.timing.probe.agent.stacks import awaiting_frames, stack_of
from core.timing.probe.agent.waits import Wait, callers, read_task_file, shows_system_calls, task_wait, thread_wait

needs_proc = pytest.mark.skipif(not shows_system_calls(threading.get_native_id()), reason="/proc hides system calls")


def wait_of(block, release):
    """Return what a thread in `block()` is seen to wait for in five consecutive samples. `release()` ends the wait."""
    thread = threading.Thread(target=block)
    thread.start()
    seen = []
    try:
        while thread.is_alive() and (len(seen) < 5 or len(set(seen[-5:])) > 1):
            time.sleep(0.002)
            wait = thread_wait(thread.native_id, callers(stack_of(thread.ident)))
            if wait not in (Wait.RUNNING, Wait.LOCK, Wait.DISK):  # The thread passes through these on its way.
                seen.append(wait)
    finally:
        release()
        thread.join()
    return seen[-1]


def poll(descriptor):
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    poller.poll()


def epoll(descriptor):
    with select.epoll() as poller:
        poller.register(descriptor, select.EPOLLIN)
        poller.poll()


def event_loop(descriptor):
    loop = asyncio.SelectorEventLoop()
    loop.add_reader(descriptor, loop.stop)
    loop.run_forever()
    loop.close()


@contextmanager
def pipe():
    ours, theirs = os.pipe()
    yield ours, lambda: os.close(theirs)
    os.close(ours)


@contextmanager
def connection():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        yield client.fileno(), server.accept()[0].close


@contextmanager
def output_of_child():
    with subprocess.Popen(["sleep", "600"], stdout=subprocess.PIPE) as child:
        yield child.stdout.fileno(), child.kill


@needs_proc
@pytest.mark.slow
@pytest.mark.parametrize(
    "block", [poll, epoll, event_loop, lambda each: os.read(each, 1), lambda each: select.select([each], [], [])]
)
@pytest.mark.parametrize(
    ("source", "expected"), [(pipe, Wait.UNKNOWN), (connection, Wait.NETWORK), (output_of_child, Wait.CHILD)]
)
def test_a_wait_on_a_descriptor_is_named_after_its_other_end(block, source, expected):
    if expected is Wait.CHILD and not os.path.exists("/proc/thread-self/children"):
        expected = Wait.UNKNOWN
    with source() as (descriptor, release):
        assert wait_of(lambda: block(descriptor), release) is expected


@needs_proc
@pytest.mark.parametrize(
    "block",
    [
        lambda child: child.wait(),
        lambda child: child.wait(600),
        lambda child: child.communicate(timeout=600),
        lambda child: os.waitpid(child.pid, 0),
    ],
)
def test_a_thread_waits_for_a_child_process(block):
    with subprocess.Popen(["sleep", "600"], stdout=subprocess.PIPE) as child:
        assert wait_of(lambda: block(child), child.kill) is Wait.CHILD


async def awaited(coroutine):
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(0)
    wait = task_wait(awaiting_frames(coroutine)[::-1], task)
    task.cancel()
    await asyncio.wait([task])
    return wait


def test_a_task_waits_for_a_child_process_or_its_pipes():
    async def waits():
        child = await asyncio.create_subprocess_exec("sleep", "600", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        child.stdin.write(bytes(2_000_000))
        found = [await awaited(each()) for each in (child.wait, child.stdout.readline, child.stdin.drain)]
        child.kill()
        await child.communicate()
        return found

    assert asyncio.run(waits()) == [Wait.CHILD] * 3


def test_a_stream_counts_as_network_only_if_it_has_a_socket():
    async def waits():
        ours, theirs = socket.socketpair()
        reader, writer = await asyncio.open_connection(sock=ours)
        found = [await awaited(each.readline()) for each in (reader, asyncio.StreamReader())]
        writer.close()
        await writer.wait_closed()
        theirs.close()
        return found

    assert asyncio.run(waits()) == [Wait.NETWORK, Wait.UNKNOWN]


def test_a_network_library_explains_its_own_waits_but_not_those_of_a_handler():
    library = {"__name__": "aiohttp.web"}
    exec("async def call(function): await function()", library)

    async def handler():
        await asyncio.Event().wait()

    assert asyncio.run(awaited(library["call"](asyncio.Event().wait))) is Wait.NETWORK
    assert asyncio.run(awaited(library["call"](handler))) is Wait.LOCK


def test_a_descriptor_that_the_program_has_reused_stays_open(monkeypatch):
    with socket.socket() as reused:
        monkeypatch.setattr("core.timing.probe.agent.system.descriptors.CALL", defaultdict(reused.fileno))
        assert read_task_file(1, "stat") == b""
        assert reused.getsockname()[1] == 0


@needs_proc
def test_a_descriptor_that_is_reused_after_the_read_stays_open(monkeypatch):
    numbers = []

    def read_and_reuse(number, size, offset):
        with open(__file__, "rb") as file:
            numbers.append(os.dup2(file.fileno(), number))
        return b"1 2 3"

    monkeypatch.setattr(
        "core.timing.probe.agent.system.descriptors.os", SimpleNamespace(open=os.open, pread=read_and_reuse)
    )
    assert read_task_file(threading.get_native_id(), "stat") == b""
    with open(numbers[0], encoding="utf-8") as reused:
        assert "def read_and_reuse" in reused.read()
