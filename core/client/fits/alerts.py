"""Words the alerts about fits that are late or have failed."""

from __future__ import annotations

from typing import Final, NamedTuple

from core.client.fits.status import failed_follower_fits, holding_fits
from core.model.node_status import FitState
from core.model.records import Severity, SwarmSnapshot
from core.runtime.plain_text import plain

NO_MODEL: Final = "no model"
"""Begins the kind of each of these alerts. Webhooks receive it, so it must not change."""


class FitAlert(NamedTuple):
    severity: Severity
    text: str
    kind: str
    strategy: str
    follower: int | None = None
    """The node that alone lacks the model; None if positions are held."""


def fit_alerts(snapshot: SwarmSnapshot) -> list[FitAlert]:
    """Return an alert for each strategy that holds its positions, and for each follower whose fit alone has failed."""
    found = []
    for fit in holding_fits(snapshot):
        state = fit.status.state
        severity = Severity.ERROR if state is FitState.FAILED else Severity.WARNING
        # The state is part of the kind, so that the failure of a late fit notifies again.
        kind = f"{NO_MODEL} ({state}): {plain(fit.strategy)}"
        found.append(FitAlert(severity, f"positions are held, because {fit.text}", kind, fit.strategy))
    for fit in failed_follower_fits(snapshot):
        kind = f"{NO_MODEL} on node {fit.node}: {plain(fit.strategy)}"
        text = f"node {fit.node} cannot verify plans, because {fit.text}"
        found.append(FitAlert(Severity.WARNING, text, kind, strategy=fit.strategy, follower=fit.node))
    return found
