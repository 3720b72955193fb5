from __future__ import annotations

import pytest

from tests.support.strategy_models import VirtualModels, virtual_models


@pytest.fixture
def models(monkeypatch: pytest.MonkeyPatch) -> VirtualModels:
    return virtual_models(monkeypatch)
