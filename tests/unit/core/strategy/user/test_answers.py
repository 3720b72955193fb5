"""Labelled results are aligned by symbol, and every field of `Targets` is checked."""

from __future__ import annotations

import math
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from core.strategy.api import Targets, Weights
from core.strategy.user.answers import AnswerError, checked_answer
from core.strategy.user.tables import latest_bar
from tests.support.state.own_strategy import run_strategy, write_strategy

SYMBOLS = ("AAA", "BBB", "CCC")
NAN = math.nan


def test_a_node_aligns_a_dict_and_holds_nothing_of_what_it_leaves_out(tmp_path: Path) -> None:
    file = write_strategy(tmp_path, "def signals(self, market):\n    return {'CCC': 1, 'AAA': -1}\n")
    assert run_strategy(file)[1] == [[-1.0, 0.0, 1.0]]


def test_a_symbol_may_be_named_in_any_case() -> None:
    assert checked_answer({"aaa": 1}, SYMBOLS).signals.tolist() == [1.0, 0.0, 0.0]


def test_a_series_is_aligned_by_its_index_without_importing_pandas() -> None:
    ranked = SimpleNamespace(iloc=None, index=["CCC", "BBB", "AAA"], to_numpy=lambda: np.array([1.0, 0.0, -1.0]))
    assert checked_answer(ranked, SYMBOLS).signals.tolist() == [-1.0, 0.0, 1.0]


def test_every_field_is_aligned_and_missing_symbols_get_its_default() -> None:
    answer = checked_answer(
        Targets({}, {"CCC": 0.3}, {"BBB": 9.0}, {"AAA": 0.1}, {"BBB": 2.0}, {"CCC": 0.2}, {"BBB": False}), SYMBOLS
    )
    assert answer.options is not None
    assert answer.options.rebalancing is None
    np.testing.assert_equal(
        [*answer[:3], *answer.options[:3], answer.options.rebalance],
        [[0, 0, 0], [NAN, NAN, 0.3], [NAN, 9, NAN], [0.1, NAN, NAN], [NAN, 2, NAN], [NAN, NAN, 0.2], [1, 0, 1]],
    )


def test_options_that_change_nothing_count_as_none() -> None:
    assert checked_answer(Targets([0, 0, 0], stop_loss=None, rebalance=[True] * 3), SYMBOLS).options is None


def test_the_columns_of_agents_are_aligned_too() -> None:
    answer = checked_answer({"CCC": {"carry": 1.0}, "AAA": [0.5, -0.5]}, SYMBOLS, ("trend", "carry"))
    assert answer.signals.tolist() == [[0.5, -0.5], [0.0, 0.0], [0.0, 1.0]]


@pytest.mark.parametrize(
    ("result", "message"),
    [
        ({"AAB": 1}, "unknown symbol 'AAB'; the symbols are AAA, BBB, CCC"),
        (np.zeros((1, 3)), r"shape \(1, 3\)"),
        ({3: 1}, "unknown symbol '3'"),
        ({"AAA": 1, 0: -1}, "the symbol AAA twice"),
        ({"BBB": NAN}, "nan for BBB"),
        (Targets([0, 0, 0], sizes={"DDD": 0.1}), "unknown symbol 'DDD' in sizes"),
        (Targets([0, 0, 0], stop_loss=5), "invalid stop_loss.*such as 0.05 for 5 %"),
        (Targets([0, 0, 0], trailing_stop=[0.1, 0.0, 0.1]), "invalid trailing_stop"),
        (Targets([0, 0, 0], take_profit=-0.1), "invalid take_profit"),
        (Targets([0, 0, 0], rebalance="no"), "invalid rebalance.*True or False"),
        (Targets([0, 0, 0], rebalance=None), "invalid rebalance"),
    ],
)
def test_what_cannot_be_traded_is_named(result: object, message: str) -> None:
    with pytest.raises(AnswerError, match=message):
        checked_answer(result, SYMBOLS)


@pytest.mark.slow
@pytest.mark.peers
def test_pandas_results_are_aligned_by_their_labels() -> None:
    pd = pytest.importorskip("pandas", reason="pip install '.[peers]'")
    ranked = pd.Series([1.0, 0.0, -1.0], index=["CCC", "BBB", "AAA"])
    answer = checked_answer(Targets(ranked, sizes=ranked.abs().iloc[:1]), SYMBOLS)
    np.testing.assert_equal([answer.signals, answer.sizes], [[-1, 0, 1], [NAN, NAN, 1]])
    unnamed = pd.Series([-1.0, 1.0, 0.5]).sort_values()
    assert checked_answer(unnamed, SYMBOLS).signals.tolist() == [-1.0, 1.0, 0.5]
    table = pd.DataFrame({"carry": ranked, "trend": ranked / 2})
    assert checked_answer(table, SYMBOLS, ("trend", "carry")).signals.tolist() == [[-0.5, -1], [0, 0], [0.5, 1]]
    with pytest.raises(AnswerError, match="the symbol CCC twice"):
        checked_answer(pd.concat([ranked, ranked]), SYMBOLS)


VALUES = [0.25, 0.5, 0.125]
COLUMN = np.array(VALUES)[:, None]


def assert_read_as_values(column: object) -> None:
    """Check `column` in each numeric field."""
    for result_of in (lambda x: x, lambda x: Targets(x, x, x, x, x, x), lambda x: Weights(x, False, x, x, x, x)):
        expected = repr(checked_answer(result_of(VALUES), SYMBOLS))
        assert repr(checked_answer(result_of(column), SYMBOLS)) == expected


def assert_constant_over_bars(column: object) -> None:
    for result in (Targets(np.ones((3, 5)), sizes=column), Weights(column)):
        assert checked_answer(latest_bar(result, (3, 5), Targets, Weights), SYMBOLS).sizes.tolist() == VALUES


def test_a_column_counts_as_one_value_per_instrument() -> None:
    assert_read_as_values(COLUMN)
    assert_constant_over_bars(COLUMN)
    assert checked_answer({"BBB": COLUMN[1]}, SYMBOLS).signals.tolist() == [0.0, 0.5, 0.0]


def test_a_column_is_not_spread_over_several_agents() -> None:
    assert checked_answer(COLUMN, SYMBOLS, ("trend",)).signals.shape == (3, 1)
    with pytest.raises(AnswerError, match="the shape must be"):
        checked_answer(COLUMN, SYMBOLS, ("trend", "carry"))


@pytest.mark.slow
@pytest.mark.peers
def test_a_data_frame_with_one_column_is_aligned_like_a_series() -> None:
    pd = pytest.importorskip("pandas", reason="pip install '.[peers]'")
    frame = pd.DataFrame(COLUMN, index=SYMBOLS).iloc[::-1]
    assert_read_as_values(frame)
    assert_constant_over_bars(frame)
    assert checked_answer(frame.iloc[:1], SYMBOLS).signals.tolist() == [0.0, 0.0, 0.125]


@pytest.mark.prove
@pytest.mark.peers
def test_a_tensor_is_read_even_if_it_requires_a_gradient() -> None:
    torch = pytest.importorskip("torch", reason="pip install torch")
    tensor = torch.tensor(COLUMN, requires_grad=True)
    for column in (tensor, tensor[:, 0], tensor.bfloat16(), dict(zip(SYMBOLS, tensor, strict=True))):
        assert_read_as_values(column)
        assert_constant_over_bars(column)
    assert checked_answer(list(tensor), SYMBOLS).signals.tolist() == VALUES
