"""The reference of the `tradetui` package matches its source."""

from __future__ import annotations

from pathlib import Path

import tui
from core.public import tradetui
from core.timing.probe import probe
from tests.reference.api import api_page


def test_the_page_is_up_to_date() -> None:
    page = Path(tui.__file__).parents[1] / "docs" / "reference" / "api.md"
    assert page.read_text(encoding="utf-8") == api_page(), "run `make docs`"


def test_no_private_member_is_listed() -> None:
    assert "| `_" not in api_page()


def test_every_public_name_and_member_is_listed() -> None:
    page = api_page()
    members = [*dir(tradetui.Market([[1.0]])), *dir(tradetui.Strategy), *tradetui.Indicators._fields]
    names = [*tradetui.__all__, *(name for name in members if not name.startswith("_"))]
    assert [name for name in names if f"`{name}`" not in page and f".{name}`" not in page] == []


def test_the_marks_of_the_probe_are_listed() -> None:
    page = api_page()
    assert [name for name in probe.__all__ if f"### `tradetui.probe.{name}`\n\n`{name}(name: str" not in page] == []
