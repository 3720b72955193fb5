"""Each toggle has a condition, and its help names the command that measures it."""

from __future__ import annotations

import pytest

from core.lab.bench.published.toggles import IN_A_SWARM, task_of
from core.model.toggles import FIELD_OF_KEY
from core.session.settings import load_settings
from tui.cli.commands import build_parser
from tui.help_texts import KEY_GROUPS


@pytest.mark.parametrize("key", IN_A_SWARM)
def test_a_comparison_changes_only_its_own_toggle(key: str) -> None:
    task = task_of(key, short=True)
    load_settings(**task.settings)
    (comparison,) = task.comparisons
    first, second = comparison.first.as_dict(), comparison.second.as_dict()
    assert [name for name in first if first[name] != second[name]] == [FIELD_OF_KEY[key]]


@pytest.mark.parametrize("key", [*IN_A_SWARM, "x", "z"])
def test_the_help_names_the_command(key: str) -> None:
    (text,) = (each.text for each in KEY_GROUPS["Toggles"] if each.key == key)
    assert f"`tradetui bench toggles {key}`" in text
    assert build_parser().parse_args(["bench", "toggles", key]).keys == [key]
