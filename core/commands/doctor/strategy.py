"""`tradetui doctor --strategy`: tries the strategies as a new session would."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

from rich.console import Console

from core.commands.doctor.venue import Finding, readiness_findings
from core.commands.launch.readiness import Readiness
from core.commands.launch.start import checked_market
from core.session.process.consoles import remarks
from core.session.settings import ConfigError, Settings
from core.strategy.trial.check import Trial
from core.strategy.trial.patience import Patience

CHECK_MAX_S: Final = 3_600.0
"""No session waits for the doctor, so its repeat check has time for slow fits."""


def strategy_findings(settings: Settings, console: Console) -> list[Finding]:
    """Return the results of the trial. Its progress and any traceback are printed."""
    say = partial(remarks(console).print, style="dim", soft_wrap=True)
    try:
        with contextlib.closing(Trial(settings, Patience(say), check_max_s=CHECK_MAX_S)) as trial:
            trial.await_import()
            result = trial.finish(checked_market(settings))
    except ConfigError as error:
        return [("strategy", False, str(error))]
    findings = readiness_findings("strategy", Readiness.of_trial(result))
    if result.refusals:
        return findings
    passed = "start() runs" if result.warnings else "start() and signals() run"
    text = "; ".join(filter(None, (f"{passed} from a session's copy", result.copied)))
    return [("strategy", True, text), *findings]
