"""Which compiled kernels a node loads before it starts."""

from __future__ import annotations

from functools import partial

import pytest

from core.session.process.kernel_compiling import KernelSwitch
from kernels import readiness
from kernels.warm import Kernel


def test_compiled_kernels_are_loaded_before_the_start_and_never_answer_from_numpy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loaded: list[str] = []
    kernels = tuple(Kernel(name, partial(loaded.append, name)) for name in readiness.TRADING)
    monkeypatch.setattr("kernels.warm.KERNELS", kernels)
    monkeypatch.setattr("kernels.cache.is_compiled", lambda name: True)
    switch = KernelSwitch()
    assert loaded == list(readiness.TRADING)
    assert (switch.missing, switch.captions, readiness.postponed()) == (0, (), frozenset())
