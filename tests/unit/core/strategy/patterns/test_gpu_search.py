"""A node with `gpu` forecasts like one without, whatever happens to its GPU, and reports which of the two computes."""

from __future__ import annotations

import asyncio
import sys
import threading
from types import SimpleNamespace

import numpy as np
import pytest

from core.commands.launch.run import GpuNotices
from core.market.load import load_market
from core.model.records import EventRow, Severity
from core.model.toggles import DtwKernel
from core.session.process.gpu import GpuError
from core.session.settings import Settings
from core.strategy.patterns import gpu_search
from core.strategy.patterns.library import build_library
from core.strategy.patterns.matcher import PatternMatcher
from core.timing.tracer import CycleTracer
from kernels.dtw_topk import library_topk, pack_library

ON_GPU = ("DTW on the GPU",)
ON_CPU = ("DTW on the CPU",)


class FakeGpu:
    """Stands in for the card and its `DeviceLibrary`. `tests/unit/kernels/test_gpu.py` tests the real kernels."""

    def __init__(self):
        self.error = None
        self.threads = []
        self.trial_s = {"gpu": 1.0, "cpu": 2.0}

    def upload(self, patterns, band, *, k, windows):
        self._search = lambda windows: library_topk(windows, pack_library(patterns, band), k, band)
        return self

    def nearest(self, windows):
        self.threads.append(threading.current_thread())
        if self.error:
            raise self.error
        return self._search(windows)

    def fastest_s(self, search):
        calls = len(self.threads)
        search()
        return self.trial_s["gpu" if len(self.threads) > calls else "cpu"]


@pytest.fixture
def gpu(monkeypatch):
    fake = FakeGpu()
    monkeypatch.setitem(sys.modules, "kernels.gpu.dtw", SimpleNamespace(DeviceLibrary=fake.upload))
    monkeypatch.setattr(gpu_search, "open_gpu", lambda: "a card")
    monkeypatch.setattr(gpu_search, "_fastest_s", fake.fastest_s)
    return fake


class Node:
    def __init__(self, *, gpu=True, instruments=2_000):
        data = load_market("us-stocks")
        self._closes = data.closes(4_000, 4_064)
        self.events = []
        self.matcher = PatternMatcher(
            build_library(data, count=100),
            Settings(gpu=gpu),
            instruments=instruments,
            event=lambda *event: self.events.append(event),
        )

    def forecast(self, kernel=DtwKernel.BATCH):
        return asyncio.run(self.matcher.forecast(self._closes, kernel, CycleTracer())).expected_return


@pytest.mark.parametrize("kernel", [DtwKernel.BATCH, DtwKernel.TOPK, DtwKernel.AUTO])
def test_the_gpu_searches_outside_the_event_loop_and_agrees_with_the_cpu(gpu, kernel):
    node = Node()
    np.testing.assert_array_equal(node.forecast(kernel), Node(gpu=False).forecast(kernel))
    assert gpu.threads[-1] is not threading.current_thread()
    assert node.matcher.captions == ON_GPU
    assert node.events == [(Severity.INFO, "patterns are matched on the GPU, a card")]


def test_a_kernel_that_rounds_differently_stays_on_the_cpu(gpu):
    node = Node()
    gpu.threads.clear()
    node.forecast(DtwKernel.NUMBA)
    assert (gpu.threads, node.matcher.captions) == ([], ON_CPU)


def test_small_work_does_not_open_the_gpu(gpu):
    node = Node(instruments=20)
    node.forecast()
    assert (gpu.threads, node.matcher.captions) == ([], ON_CPU)
    assert node.events[0][1].endswith("instruments times patterns, not 2,000")


def test_a_gpu_that_loses_the_trial_is_not_used(gpu):
    gpu.trial_s["gpu"] = 3.0
    node = Node()
    assert node.matcher.captions == ON_CPU
    assert node.events == [(Severity.INFO, "patterns are matched on the CPU, because a card was slower in a trial")]


def test_a_gpu_that_cannot_be_opened_leaves_the_work_to_the_cpu(monkeypatch):
    def refuse():
        raise GpuError("there is no card")

    monkeypatch.setattr(gpu_search, "open_gpu", refuse)
    node = Node()
    np.testing.assert_array_equal(node.forecast(), Node(gpu=False).forecast())
    assert node.events == [(Severity.WARNING, "patterns are matched on the CPU, because there is no card")]


def test_a_run_without_the_monitor_prints_the_reason_once():
    events = [EventRow(0, severity, "node", text) for severity, text in Node(instruments=20).events]
    snapshot = SimpleNamespace(events=[*events, *events, EventRow(0, Severity.WARNING, "node", "another event")])
    notices = GpuNotices()
    assert notices.lines(snapshot) == [events[0].text]
    assert notices.lines(snapshot) == []


def test_the_cpu_finishes_the_cycle_in_which_the_gpu_is_lost(gpu):
    node = Node()
    gpu.error = RuntimeError("[719] Call to cuMemcpyDtoH results in CUDA_ERROR_LAUNCH_FAILED")
    expected = Node(gpu=False).forecast()
    for _ in range(2):
        np.testing.assert_array_equal(node.forecast(), expected)
    ((severity, text),) = node.events[1:]
    assert severity is Severity.WARNING
    assert text.startswith("patterns are matched on the CPU, because the GPU failed (CUDA_ERROR_LAUNCH_FAILED)")
    assert node.matcher.captions == ON_CPU
