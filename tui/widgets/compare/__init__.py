"""The panels of the compare screen: the table of results, the last experiment, and the stages that it changed."""

from core.report.experiment_words import SEPARATED, interval_line
from tui.widgets.compare.experiment import ExperimentPanel
from tui.widgets.compare.experiment_text import verdict_parts
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.compare.spans import VAGUE, ShownRatio, SpanRatiosPanel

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
