"""Records the outcomes of the nodes' comparisons of plans, without changing them."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

import pytest

from core.model.state.plan_messages import Objection
from core.model.verification import Verification
from core.node.opinions import Opinions
from core.node.plans.own_plans import OwnPlans
from core.node.plans.standing import Standing
from tests.support.virtual.stand_ins import RUNNING_MACHINE


class Refused(NamedTuple):
    step: int
    node: str
    objection: Objection


class PlanChecks:
    """Nodes are named by their processes, such as `node-2`."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.confirmed: defaultdict[int, set[str]] = defaultdict(set)
        """By step, the nodes that found another node's plan equal to their own."""
        self.divergent: set[str] = set()
        self.refusals: list[Refused] = []
        machine = RUNNING_MACHINE.get()
        compare = OwnPlans.compare
        note = Standing.note
        refuse = Opinions.refuse

        async def compare_recorded(plans, other):
            comparison = await compare(plans, other)
            if comparison is not None and comparison.is_same:
                self.confirmed[other.step].add(machine.current.name)
            return comparison

        def note_recorded(standing, difference, step):
            if difference is Verification.DIVERGENT:
                self.divergent.add(machine.current.name)
            note(standing, difference, step)

        def refuse_recorded(opinions, sender, request, refusal):
            self.refusals.append(Refused(request.step, machine.current.name, refusal.objection))
            refuse(opinions, sender, request, refusal)

        patch.setattr(OwnPlans, "compare", compare_recorded)
        patch.setattr(Standing, "note", note_recorded)
        patch.setattr(Opinions, "refuse", refuse_recorded)
