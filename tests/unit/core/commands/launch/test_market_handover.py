"""The market that a command passes to its supervisor is exactly the one that a restarted member loads."""

from __future__ import annotations

from dataclasses import asdict

import numpy as np
import pytest

from core.commands.launch.market_handover import pack_market, unpack_market
from core.market.load import load_market
from core.market.shipped import SHIPPED_MARKETS
from core.session.settings import Settings
from core.session.store import create_session
from core.session.store.market import market_data

pytestmark = pytest.mark.slow


def packed(settings: Settings) -> bytes:
    return pack_market(settings, load_market(settings.data, None, settings.data_reading, settings.wanted_units))


@pytest.mark.parametrize("name", SHIPPED_MARKETS)
def test_it_equals_the_market_that_the_session_loads(tmp_path, name):
    settings = Settings(data=name)
    session = create_session(settings, tmp_path / "session")
    received = unpack_market(packed(settings), session)
    np.testing.assert_equal(asdict(received), asdict(market_data(session, settings)))
    assert received.ts_ns.dtype is np.dtype(np.int64)


def test_a_missing_truncated_or_different_market_is_ignored(tmp_path):
    session = create_session(Settings(), tmp_path / "session")
    for unusable in (b"", packed(Settings())[:5_000], packed(Settings(starting_cash=12_345))):
        assert unpack_market(unusable, session) is None


def test_a_users_own_data_is_not_passed_on():
    assert pack_market(Settings(data="prices.csv"), load_market("us-stocks")) == b""
