"""Numeric flags are checked while the command line is parsed, before anything is measured or started."""

from __future__ import annotations

import pytest

from core.commands.arguments import ROUNDS_MIN
from core.lab.bench import rows
from core.observe.analysis.bootstrap import REPLICATES_MIN
from tui.cli.commands import build_parser

PARSER = build_parser()


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("bench consensus --repetitions 0", "--repetitions 0: must be at least 1"),
        ("bench consensus --nodes 4 0", "--nodes 0: must be at least 1"),
        ("bench consensus --in-flight 0", "--in-flight 0: must be at least 1"),
        ("bench consensus --batch 0", "--batch 0: must be at least 1"),
        ("bench consensus --seconds 0", "--seconds 0.0: must be above 0"),
        ("bench consensus --failovers -1", "--failovers -1: must be at least 0"),
        ("bench backtest --years 1 21", "--years 21.0: must be at least 0.01 and at most 20"),
        ("replay --speed nan", "--speed nan: must be at least 0"),
        ("sim --jobs 0", "--jobs 0: must be at least 1"),
    ],
)
def test_a_number_out_of_range_is_refused(words, message, capsys):
    with pytest.raises(SystemExit) as ended:
        PARSER.parse_args(words.split())
    assert ended.value.code == 2
    assert f": {message};" in capsys.readouterr().err


def test_the_limits_themselves_are_accepted():
    assert PARSER.parse_args(["bench", "backtest", "--years", "0.01", "20"]).years == [0.01, 20.0]


def test_the_parser_requires_as_many_rounds_as_an_interval_needs():
    assert ROUNDS_MIN == rows.ROUNDS_MIN == REPLICATES_MIN
