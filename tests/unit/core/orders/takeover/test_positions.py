"""A position's state survives the way from one session's tracks, through its file, to the next session's."""

from dataclasses import replace

import msgspec
import pytest

from core.model.proposals import Reason
from core.model.scale import scale_of
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import Tracks
from core.model.state.shortfalls import Shortfall
from core.model.stops import Distances
from core.orders.takeover.positions import PositionConverter
from core.session.store.takeover import Opening, Position
from tests.support.market.live_bars import MARKET


@pytest.mark.parametrize(("target", "stop"), [(75, 0), (0, Reason.TRAILING_STOP.value)])
def test_every_field_survives(target: int, stop: int) -> None:
    tracks = Tracks(
        steps=[7],
        closes=[110],
        signals=[1],
        targets=[target],
        stops=[stop],
        sides=[1],
        entry_steps=[3],
        highs=[120],
        lows=[95],
        weights_ppm=[250_000],
        drifting_since=[4],
        distances=[Distances(0.05, 2.0, 0.1, stop_ticks=90, target_ticks=150, kept_ticks=105)],
    )
    shortfall = Shortfall(commission_lots=1, transferred_lots=20, is_drained=True)
    market = MARKET
    portfolio = Portfolio(1, 1_000)
    portfolio.transfer(0, lots=50, cash=0, price=100)
    before = PositionConverter(scale_of(market.spec), market, portfolio)
    after = replace(before, market=replace(market, start_ms=market.opening_ms(10)))

    position = before.to_position(0, tracks, shortfall=shortfall, mark_ticks=110)
    position = msgspec.json.decode(msgspec.json.encode(position), type=Position)
    opening = Opening(tracks=after.to_tracks(0, position).to_rows())
    opening = msgspec.json.decode(msgspec.json.encode(opening), type=Opening)

    # Steps count from the new session's start, and it has made no rebalance yet.
    assert Tracks.from_rows(opening.tracks) == tracks._replace(steps=[-3], entry_steps=[-7], drifting_since=[0])
    assert after.to_shortfall(0, position) == shortfall
    assert after.to_lots(0, position) == ((-10, 50, 5_000, 0),)


def test_a_position_that_no_bar_has_followed_yet_is_tracked_as_without_a_takeover() -> None:
    tracks = Tracks.undecided(1).after([7], [110], [50], [1], [Reason.OWN.value], [0])
    portfolio = Portfolio(1, 1_000)
    portfolio.transfer(0, lots=50, cash=0, price=111)
    before = PositionConverter(scale_of(MARKET.spec), MARKET, portfolio)
    after = replace(before, market=replace(MARKET, start_ms=MARKET.opening_ms(10)))
    position = before.to_position(0, tracks, shortfall=Shortfall(), mark_ticks=110)
    assert tracks.at_close([10], [105], [50]) == ([1], [7], [105], [105])
    assert after.to_tracks(0, position).at_close([0], [105], [50]) == ([1], [-3], [105], [105])
