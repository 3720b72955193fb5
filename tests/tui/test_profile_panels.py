"""Which rows the flame view and the traced cycle have."""

from __future__ import annotations

from core.tracing.stacks import flame
from tui.widgets.flame import _cut


def test_a_stray_sample_does_not_keep_the_trunk_of_the_flame_view():
    assert _cut(flame(b"main;run;cycle;judge 600\nmain;run;cycle;send 390\nother 5\nmain;log 5\n")).name == "cycle"
