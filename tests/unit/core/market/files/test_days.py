"""Daily bars are matched by their day, and `until=` includes its date. Stored sessions keep their steps."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, date, datetime, time, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy as np
import pytest

from core.market.events import MarketData
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.model.rules import NEWEST_RULES
from core.session.settings import Settings

EVERY_DAY = [date(2024, 1, 1) + timedelta(days) for days in range(280)]
WEEKDAYS = [day for day in EVERY_DAY if day.weekday() < 5]


def write(path: Path, hours: Mapping[str, int], days: list[date] = WEEKDAYS, column: str = "time") -> Path:
    """Write an instrument for each zone, stamped in Unix time with its local hour. Its close counts the days."""
    lines = [f"{column},symbol,close"]
    for zone, hour in hours.items():
        times = (datetime.combine(day, time(hour), ZoneInfo(zone)).astimezone(UTC) for day in days)
        lines += [f"{each.timestamp():.0f},{zone},{1000 + row}" for row, each in enumerate(times)]
    path.write_text("\n".join(lines), encoding="utf-8")
    return path


def read(path: Path, reading: str = "", rules: int = NEWEST_RULES) -> MarketData:
    return load_market(path, reading=reading, wanted=Settings(rules=rules).wanted_units)


def assert_matched(data: MarketData, days: list[date]) -> None:
    assert data.ts_ns.view("datetime64[ns]").astype("datetime64[D]").tolist() == days
    assert (data.closes(0, len(days)) == 1000 + np.arange(len(days))).all()


@pytest.mark.parametrize("column", ["time", "ts_ns"])
def test_the_closes_of_a_day_are_one_step(tmp_path: Path, column: str) -> None:
    hours = {"America/New_York": 16, "Europe/London": 16, "Asia/Tokyo": 15}
    assert_matched(read(write(tmp_path / "a.csv", hours, column=column)), WEEKDAYS)


def test_local_midnights_are_one_step(tmp_path: Path) -> None:
    zones = ("America/Chicago", "Europe/London", "Asia/Tokyo", "Pacific/Auckland")
    data = read(write(tmp_path / "a.csv", dict.fromkeys(zones, 0)))
    assert_matched(data, WEEKDAYS)
    assert "east of it: Asia/Tokyo, Europe/London, Pacific/Auckland" in data.understood


def test_a_late_stamp_without_weekends_needs_its_zone(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", {"UTC": 0, "Asia/Hong_Kong": 0}, EVERY_DAY)
    with pytest.raises(MarketDataError, match=r"Hong_Kong are stamped so late.*timezone="):
        read(path)
    assert_matched(read(path, "timezone=Asia/Hong_Kong"), EVERY_DAY)


def test_a_stored_session_keeps_its_steps(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", {"America/New_York": 0, "America/Chicago": 0})
    assert [read(path, rules=rules).spec.steps_total for rules in (8, 9)] == [400, 200]


@pytest.mark.parametrize(("until", "steps"), [("2024-09-30", 274), ("2024-09-30T06:00", 274), ("9999-12-31", 280)])
def test_until_is_included(tmp_path: Path, until: str, steps: int) -> None:
    assert read(write(tmp_path / "a.csv", {"UTC": 6}, EVERY_DAY), f"until={until}").spec.steps_total == steps


def test_a_stored_session_still_ends_before_until(tmp_path: Path) -> None:
    assert read(write(tmp_path / "a.csv", {"UTC": 6}, EVERY_DAY), "until=2024-09-30", 8).spec.steps_total == 273
