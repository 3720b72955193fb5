"""A setting has the shorter of its two possible names."""

import pytest

from core.model.toggles import parse_toggles
from core.observe.report.toggle_names import setting_name


@pytest.mark.parametrize(
    ("toggles", "name"),
    [
        ("baseline", "all off"),
        ("optimised", "all on"),
        ("b,s", "batching + Cap'n Proto"),
        ("b,s,p,c,consensus=raft", "batching + Cap'n Proto + Raft + parallel orders + async confirm"),
        ("optimised,b=off", "all on but batching off"),
    ],
)
def test_a_setting_is_named_by_what_it_has_or_by_what_it_lacks(toggles, name):
    assert setting_name(parse_toggles(toggles)) == name
