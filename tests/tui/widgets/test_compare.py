"""Screen 2 draws a result as a sentence, two bars and the changed stages; unfolded, every span is under its parents."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from core.model.loop import swarm_loop
from core.model.spans import NAMES, PARENT, ROOT
from core.model.toggles import OPTIMISED
from core.observe.analysis.designs import chosen_design, default_sides
from core.observe.analysis.experiment_log import from_dict, to_dict
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.overload import OVERLOAD_CAPTION
from tests.support.sessions.interleaved import DESIGN, ended, record
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, play, settle
from tui.screens import KEY_OF_SCREEN
from tui.view import ViewBuilder
from tui.widgets.compare.experiment import ExperimentPanel
from tui.widgets.compare.experiment_text import ExperimentWords


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_result_is_two_bars_on_one_scale_above_the_indented_spans(size):
    async def body(app, client, pilot):
        await pilot.press(KEY_OF_SCREEN["compare"])
        first_ms, second_ms = play(app, client, ("m",)).result.cell_ms
        assert "from all off, experiment" in await settle(app, pilot)
        await pilot.press("tab")
        text = await settle(app, pilot)
        first, second = (len(re.search(f"{name} +(▇+) [\\d.]+ ms", text)[1]) for name in ("Byzantine", "Raft"))
        assert second == round(first * second_ms / first_ms)
        assert "bft" not in text
        assert "Changing consensus from Byzantine to Raft makes cycles" in text
        assert re.findall(r"│ (.+)  [\d.]+ .s (?:less|more) ", text) == ["consensus (QUIC)"]
        assert not any(word in text for word in (*NAMES, "replicate", "what-if", "alone"))
        await pilot.press("U")
        text = await settle(app, pilot)
        indents = {name: len(indent) for indent, name in re.findall(r"^│( +)(\w+) ", text, re.M) if name in NAMES}
        assert "quic_consensus" in indents
        assert all(indents[PARENT[name]] < indents[name] for name in indents.keys() - {ROOT})
        assert (" hidden" in text) is (size != SIZES[2])

    drive(size, body)


@pytest.mark.slow
def test_the_screen_says_byzantine_and_the_stored_label_does_not_change():
    async def body(app, client, pilot):
        play(app, client, ("m",))
        (state,) = app._experiments.states()
        assert to_dict(state)["label"] == "m consensus bft→raft"
        await pilot.press("2")
        text = await settle(app, pilot)
        assert "Byzantine → Raft" in text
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
        assert all(words in text for words in ("Raft      ▇", "long end", "keep Raft"))

    drive(SIZES[0], body)


def sentence(state):
    return "".join(part.text for part in ExperimentWords(state, swarm_loop()).sentence())


@pytest.mark.parametrize(
    ("on_ms", "effect"),
    [
        (5.0, "cycles 2.00× faster (2.00–2.00)"),
        (12.5, "cycles 1.25× slower (1.25–1.25)"),
        (10.0, "no difference to the cycle (1.00–1.00)"),
    ],
)
def test_the_sentence_gives_the_direction_in_words(on_ms, effect):
    state = ended(InterleavedExperiment(DESIGN), lambda n, each: record(n, on_ms if each.batching else 10.0, each))
    assert sentence(state) == f"Turning batching on makes {effect}."


def test_a_stored_factorial_result_names_the_chosen_values():
    design = chosen_design(OPTIMISED, ("b", "m"), {"m": default_sides(OPTIMISED, "m")})
    state = ended(
        InterleavedExperiment(design), lambda n, each: record(n, 9.0 if each.consensus == "bft" else 3.0, each)
    )
    stored = from_dict(to_dict(state))
    assert stored.result.design.cells == design.cells
    assert "consensus from Byzantine to auto makes cycles 3.00× faster" in sentence(stored)


def test_an_overload_warning_follows_the_sentence_that_it_qualifies():
    state = ended(InterleavedExperiment(DESIGN), lambda n, each: record(n, 10.0, each))
    state = replace(state, captions=(f"{OVERLOAD_CAPTION} (do not trust this result)",))
    snapshot = FakeSession(cycles=3).snapshot()
    view = replace(ViewBuilder().update(snapshot, snapshot.taken_ns), experiment=state)
    lines = ["".join(part.text for part in row) for row in ExperimentPanel().rows(view, 100, 12)]
    assert lines[1] == "Warning: overloaded machine (do not trust this result)."
    assert OVERLOAD_CAPTION not in "".join(lines[2:])
    first, *_ = ExperimentPanel().rows(view, 116, 5)
    assert "(1.00–1.00)" in "".join(part.text for part in first)
