"""`tradetui kill --cancel-stops` under older rules. `tests/integration/stops/` has the current ones."""

from __future__ import annotations

import pytest

pytestmark = [pytest.mark.virtual, pytest.mark.full]
