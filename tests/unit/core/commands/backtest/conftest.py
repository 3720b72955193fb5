"""Spares these backtests the process of the repeat check, which tests/unit/core/strategy/repeat/ covers."""

from __future__ import annotations

from unittest import mock

import pytest


@pytest.fixture(autouse=True)
def _no_repeat_check(monkeypatch):
    check = mock.Mock(of_sample=mock.Mock(return_value=[]))
    monkeypatch.setattr("core.commands.backtest.repeat.RepeatCheck", lambda _: check)
