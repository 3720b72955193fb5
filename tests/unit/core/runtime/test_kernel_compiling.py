"""Which compiled kernels a node loads before it starts, and which afterwards."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from core.runtime.kernel_compiling import SPARE, KernelSwitch
from kernels import readiness
from kernels.warm import Kernel


def test_spare_kernels_are_loaded_after_the_start_and_never_answer_from_numpy(monkeypatch: pytest.MonkeyPatch) -> None:
    loaded: list[str] = []
    kernels = tuple(Kernel(name, partial(loaded.append, name)) for name in readiness.TRADING)
    monkeypatch.setattr("kernels.warm.KERNELS", kernels)
    monkeypatch.setattr("kernels.cache.is_compiled", lambda name: True)
    switch = KernelSwitch()
    assert loaded == [name for name in readiness.TRADING if name not in SPARE]
    assert (switch.missing, switch.captions, readiness.postponed()) == (0, (), frozenset())
    asyncio.run(switch.load_spare())
    assert sorted(loaded) == sorted(readiness.TRADING)
