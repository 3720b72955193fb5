"""The reader names the decisive reason, and rejects what the screen could not draw."""

from __future__ import annotations

import asyncio
import math
from types import SimpleNamespace

import numpy as np
import pytest
from msgspec.structs import replace

from core.model.cuts import Cut
from core.model.signals import Gauge, GaugeKind, Missing
from core.model.signals.reasons import Idle
from core.model.signals.stored import (
    Decision,
    Decisions,
    Found,
    InstrumentDecisions,
    InstrumentReasoning,
    Match,
    Reasoning,
    StoredStep,
    pack_part,
)
from core.observe.client.signals.reader import SignalReader

BAND = 1 << Cut.BAND - 1
EXPOSURE = 1 << Cut.EXPOSURE_LIMIT - 1
MATCH = Match(
    window=bytes(8),
    pattern=bytes(8),
    followed=bytes(4),
    distance=0.0,
    expected_return=0.0,
    deviation=0.0,
    source_symbol=None,
    source_ns=None,
)
OWN = InstrumentReasoning(
    signal=0.5,
    wanted_lots=10.0,
    held_lots=0,
    pending_lots=0,
    cut_mask=0,
    agents=bytes(12),
    match=MATCH,
    news=None,
    memory=None,
)


def read(*, ordered_lots=0, logged_mask=0, gauges=(), instruments=1, is_held=False, **own):
    """Return the reasons and the detail of an instrument whose target is 10."""
    decision = Decision(proposer=0, target_lots=10, ordered_lots=ordered_lots, reason=0, cut_mask=logged_mask)
    logged = InstrumentDecisions("KO", lot_size=1.0, held_lots=0, pending_lots=0, decision=decision)
    reasoning = Reasoning(
        leader=0,
        agents=("one",),
        instruments=[replace(OWN, **own)] * instruments,
        gauges=gauges,
        band_steps=1,
        is_warming_up=False,
        fault="",
        is_held=is_held,
    )
    stored = StoredStep(0, 0, 1, pack_part(Decisions(0, 0.0, [logged] * instruments)), pack_part(reasoning))

    async def find(request):
        return Found(stored=stored, first_step=0, last_step=0, breaches=0, tested_steps=0)

    reader = SignalReader(SimpleNamespace(find=find, orders=lambda names: {}))
    step = asyncio.run(reader.step())
    return step.instruments[0].trade.reasons, asyncio.run(reader.detail(0, "KO"))


@pytest.mark.parametrize(
    "damage",
    [
        {"instruments": 0},
        {"wanted_lots": math.inf},
        {"agents": np.full(3, np.nan, "<f4").tobytes()},
        {"gauges": (Gauge(GaugeKind.EXPOSURE, 1.0, 0.0),)},
        {"gauges": (Gauge(GaugeKind.DAILY_LOSS, 1e308, 0.1),)},
        {"match": replace(MATCH, deviation=math.nan)},
        {"match": replace(MATCH, followed=np.full(2, np.inf, "<f2").tobytes())},
        {"match": replace(MATCH, pattern=bytes(4))},
        {"match": replace(MATCH, window=b"", pattern=b"")},
    ],
)
def test_values_that_cannot_be_drawn_count_as_damage(damage):
    with pytest.raises(ValueError, match="damaged"):
        read(**damage)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"cut_mask": BAND | EXPOSURE}, Cut.BAND),
        ({"cut_mask": 1 << Cut.LEVERAGE - 1 | 1 << Cut.VALUE_AT_RISK - 1, "ordered_lots": 10}, Cut.VALUE_AT_RISK),
        ({"cut_mask": BAND | EXPOSURE, "exceeds_band": True}, Cut.EXPOSURE_LIMIT),
        ({"pending_lots": 50, "sellable_lots": 0}, Idle.OPEN_PURCHASE),
        ({"held_lots": 5, "pending_lots": 50, "sellable_lots": 5, "ordered_lots": -5}, Idle.OPEN_PURCHASE),
        ({"pending_lots": 10, "sellable_lots": 0}, Idle.OPEN_ORDER),
    ],
)
def test_the_decisive_reason_is_first(fields, code):
    reasons, _ = read(**fields)
    assert reasons[0].code is code


@pytest.mark.parametrize(("logged_mask", "setting"), [(0, ""), (BAND, "Targets(rebalance=False)")])
def test_the_band_has_a_width_and_only_a_users_strategy_can_turn_it_off(logged_mask, setting):
    (reason,), _ = read(cut_mask=BAND, logged_mask=logged_mask, band_lots=21_340)
    assert reason.setting == setting
    assert reason.meaning.endswith("here that is about 21,300 units")


def test_a_skipped_match_is_not_recorded():
    assert read(match=None)[1].match is Missing.NOT_RECORDED


@pytest.mark.parametrize(("value", "setting"), [(0.11, "var_budget_fraction"), (0.09, "")])
def test_an_order_that_only_closes_names_an_exceeded_limit(value, setting):
    (reason,), _ = read(cut_mask=1 << Cut.CLOSING_ONLY - 1, gauges=(Gauge(GaugeKind.VALUE_AT_RISK, value, 0.1),))
    assert reason.setting == setting


def test_a_step_without_a_model_is_not_blamed_on_an_error() -> None:
    reasons, _ = read(is_held=True, signal=None, wanted_lots=None)
    assert reasons[0].code is Idle.NO_MODEL
    assert Idle.STRATEGY_ERROR not in [each.code for each in reasons]
