"""Screen 2 draws a result as two bars, and keeps every span under its parents."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from core.analysis.experiment_log import to_dict
from core.model.spans import NAMES, PARENT, ROOT
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, play, settle
from tui.screens import KEY_OF_SCREEN
from tui.widgets.compare import ExperimentPanel


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_result_is_two_bars_on_one_scale_above_the_indented_spans(size):
    async def body(app, client, pilot):
        await pilot.press(KEY_OF_SCREEN["compare"])
        first_ms, second_ms = play(app, client, ("m",)).result.cell_ms
        text = await settle(app, pilot)
        first, second = (len(re.search(f"{name} +(▇+) [\\d.]+ ms", text)[1]) for name in ("A Byzantine", "B Raft"))
        assert second == round(first * second_ms / first_ms)
        assert "bft" not in text
        indents = {name: len(indent) for indent, name in re.findall(r"^│( +)(\w+) ", text, re.M) if name in NAMES}
        assert "quic_consensus" in indents
        assert all(indents[PARENT[name]] < indents[name] for name in indents.keys() - {ROOT})
        assert ("spans hidden" in text) is (size != SIZES[2])

    drive(size, body)


@pytest.mark.slow
def test_the_screen_says_byzantine_and_the_stored_label_does_not_change():
    async def body(app, client, pilot):
        play(app, client, ("m",))
        (state,) = app._experiments.states()
        assert to_dict(state)["label"] == "m consensus bft→raft"
        await pilot.press("2")
        text = await settle(app, pilot)
        assert "Byzantine→Raft" in text
        assert "bft" not in text

    drive(SIZES[0], body)


@pytest.mark.slow
def test_a_long_warning_and_the_keys_stay_in_a_small_terminal():
    async def body(app, client, pilot):
        await pilot.press(KEY_OF_SCREEN["compare"])
        play(app, client, ("m",))
        await settle(app, pilot)
        panel = app.screen.query_one(ExperimentPanel)
        state = replace(panel._view.experiment, captions=("fault: " + "long " * 20 + "end",))
        rows = panel.rows(replace(panel._view, experiment=state), *panel.content_size)
        text = "".join(part.text for row in rows[: panel.content_size.height] for part in row)
        assert all(words in text for words in ("B Raft", "long end", "keep Raft"))

    drive(SIZES[0], body)
