"""The panels of the compare screen: an experiment's result, the stages that it changed, and earlier results."""

from core.report.experiment_words import SEPARATED, interval_line
from tui.widgets.compare.experiment import ExperimentPanel
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.compare.spans import VAGUE, ShownRatio, SpanRatiosPanel
from tui.widgets.compare.words import verdict_parts

__all__ = [
    "SEPARATED",
    "VAGUE",
    "ExperimentPanel",
    "ResultsPanel",
    "ShownRatio",
    "SpanRatiosPanel",
    "interval_line",
    "verdict_parts",
]
