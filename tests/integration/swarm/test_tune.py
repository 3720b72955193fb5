"""A tuning of a whole swarm, and what the command writes about it."""

import asyncio
import json

import pytest
from rich.console import Console

from core.commands.research.tune.running import write_results
from core.model.toggles import Consensus, parse_toggles
from core.observe.analysis.experiment_run import STOPPED_BY_HAND
from core.observe.client.tuning import new_tuner, run_tuning
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.virtual, pytest.mark.timeout(600)]


def tuned(folder, *, is_done=lambda tuner: tuner.finished, **settings):
    """Tune a swarm, and return the command's output, its JSON, and the toggles in which the swarm was left."""

    async def session():
        async with virtual_swarm(folder, pattern_count=50, **settings) as swarm:
            tuner = new_tuner(swarm.snapshot())
            work = asyncio.create_task(run_tuning(swarm.client, tuner, pytest.fail))
            await until(lambda: is_done(tuner), timeout_s=180.0, what="the tuning's end")
            tuner.give_up(STOPPED_BY_HAND)
            await work
            return swarm.session, tuner, swarm.snapshot().toggles

    stored, tuner, left = asyncio.run(session())
    console = Console(record=True)
    write_results(stored, tuner, html_file=folder / "tuned.html", json_file=folder / "tuned.json", console=console)
    return console.export_text(), json.loads((folder / "tuned.json").read_text(encoding="utf-8")), left


def test_a_tuning_that_is_ended_after_one_trial_reports_the_key_that_it_has(tmp_path, monkeypatch):
    monkeypatch.setattr("core.observe.analysis.tuning.tuner._built_in_keys", lambda _: ["p"])
    settings = {"toggles": "b,o,m=raft", "venue_latency_ms": 40}
    text, values, left = tuned(tmp_path, is_done=lambda tuner: tuner.experiments, **settings)
    assert left == parse_toggles(values["best"]["toggles"]) == parse_toggles("b,o,p,m=raft")
    assert (values["best"]["gain"], values["failure"]) == (None, STOPPED_BY_HAND)
    assert "Total: " in text
    assert "--toggles b,o,p\n" in text
    assert "--toggles b,m=raft,o,p" in (tmp_path / "tuned.html").read_text(encoding="utf-8")


@pytest.mark.full
def test_a_narrow_link_gets_the_smaller_messages_and_the_conclusion_states_the_byzantine_gain(tmp_path):
    text, values, left = tuned(tmp_path, link="rate=1Mbit")
    assert {"b", "s"} <= set(values["best_byzantine"]["toggles"].split(","))
    assert (parse_toggles(values["best"]["toggles"]).consensus, left.consensus) == (Consensus.RAFT, Consensus.BFT)
    total = text.split("Total: ")[1].split(")")[0]
    assert f"Byzantine safety: {total})" in text
