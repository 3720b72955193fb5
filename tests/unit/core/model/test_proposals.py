"""Unpacked proposals equal what numpy reads from the same array."""

from __future__ import annotations

import numpy as np
import pytest
from msgspec.structs import astuple

from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, unpack_proposals


@pytest.mark.parametrize("count", [0, 1, 500])
def test_rows_and_columns_equal_those_of_numpy(count: int) -> None:
    content = np.random.default_rng(count).bytes(count * PROPOSAL_DTYPE.itemsize)
    proposals = np.frombuffer(content, PROPOSAL_DTYPE).copy()[::-1]
    proposals["confidence"] = np.linspace(0.0, 1.0, count)  # Random bytes may be NaN, which equals nothing.
    unpacked = unpack_proposals(proposals)
    assert [astuple(row) for row in unpacked.rows] == proposals.tolist()
    assert list(unpacked[1:]) == [tuple(proposals[name].tolist()) for name in PROPOSAL_DTYPE.names or ()]


def test_an_array_that_changed_is_unpacked_again() -> None:
    proposals = np.zeros(1, PROPOSAL_DTYPE)
    assert unpack_proposals(proposals).quantities == (0,)
    proposals["quantity"] = 7
    assert unpack_proposals(proposals).quantities == (7,)


def test_another_dtype_is_refused() -> None:
    with pytest.raises(TypeError, match="expected PROPOSAL_DTYPE"):
        unpack_proposals(np.zeros(5, OPINION_DTYPE))
