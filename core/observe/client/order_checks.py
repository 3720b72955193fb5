"""Decides from the nodes' statuses whether the swarm verifies each order or checks only its limits, and words that."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from core.model.findings import Dependence, Finding
from core.model.node_status import strategy_findings
from core.model.records import SwarmSnapshot
from core.model.text.plain_text import plain
from core.model.verification import Verification
from core.observe.client.witnesses import Witnesses
from net.consensus.membership import byzantine_quorum
from net.messages import Mode

DIVERGENCE: Final = "the strategy's results differ between the nodes"


class Checked(StrEnum):
    """What the followers check. `status --json` prints the values, so they must not change."""

    ORDERS = "orders"
    LIMITS = "limits"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class OrderChecks:
    checked: Checked
    cause: Verification | None = None
    """Why only the limits are checked."""
    trusts_leader: bool = False
    """Whether orders are verified in Raft or auto mode, where a leader that lies can bypass the followers."""
    findings: tuple[Finding, ...] = ()
    """Why the nodes may agree on other orders than a backtest's, or stop agreeing."""

    @property
    def wordings(self) -> tuple[str, ...]:
        """The answer as a clause in several lengths, the longest first."""
        if self.checked is Checked.UNKNOWN:
            unknown = "it is unknown whether orders are verified"
            return f"{unknown}: too few nodes report it", unknown
        if self.cause is not None:
            why = self.cause.exemption or DIVERGENCE
            brief = "only limits are checked"
            return f"the nodes check only the limits of each order: {why}", f"{brief}: {why}", brief
        verified = "the nodes verify each order against their own run of the strategy"
        if self.findings:
            briefs = "; ".join(plain(each.brief) for each in self.findings)
            trust = "; and this mode trusts the leader not to lie" if self.trusts_leader else ""
            is_unknown = all(each.dependence in (Dependence.UNCHECKED, Dependence.OUTSIDE) for each in self.findings)
            verdict = "did not finish" if is_unknown else "failed"
            return (
                f"{verified}, but {briefs}{trust}",
                f"orders are verified, but {briefs}",
                f"orders are verified, but the repeat check {verdict}",
            )
        if self.trusts_leader:
            return (
                f"{verified}, but Raft and auto mode trust the leader not to lie",
                "the nodes verify each order, but this mode trusts the leader not to lie",
                "orders are verified unless the leader lies",
            )
        return verified, "each order is verified"

    @property
    def text(self) -> str:
        return self.wordings[0]

    def as_dict(self) -> dict[str, object]:
        """Return the fields for `status --json`."""
        findings = [{"depends_on": each.dependence, "text": each.text} for each in self.findings]
        return {"checked": self.checked, "cause": self.cause, "text": self.text, "findings": findings}


UNKNOWN_CHECKS: Final = OrderChecks(Checked.UNKNOWN)


def order_checks(snapshot: SwarmSnapshot) -> OrderChecks:
    """Return what the swarm checks. "Only limits" takes f + 1 reachable voters, and "each order" a quorum."""
    witnesses = Witnesses.of(snapshot)
    nodes = witnesses.reachable
    if not nodes:
        return UNKNOWN_CHECKS
    findings = strategy_findings(snapshot.nodes)
    reports = Counter(each.verification for each in nodes if each.verification is not None)
    verifying = reports.pop(Verification.PLANS, 0) + reports.pop(Verification.OUTVOTED, 0)
    for cause, count in reports.most_common(1):
        if count >= witnesses.enough:
            return OrderChecks(Checked.LIMITS, cause, findings=findings)
    if verifying < byzantine_quorum(witnesses.voters):
        return UNKNOWN_CHECKS
    trusting = sum(each.replica is not None and each.replica.mode is not Mode.BFT for each in nodes)
    return OrderChecks(Checked.ORDERS, trusts_leader=trusting >= witnesses.enough, findings=findings)
