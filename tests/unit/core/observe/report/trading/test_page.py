"""The trading page stays one small page, whatever was traded."""

from __future__ import annotations

import re
from xml.etree import ElementTree

import numpy as np
import pytest

from core.observe.ledger.round_trips import RoundTrip
from core.observe.ledger.trade_statistics import curve_results, trade_statistics
from core.observe.report.layout import Document, to_html, to_markdown
from core.observe.report.trading.page import TradingResult, result_sections, trip_sections
from core.observe.report.trading.pictures import Curves
from tests.support.report_pages import must_be_one_page

MINUTE_NS = 60 * 10**9


def document(growth, *, held=None, times_ns=None, profits=(), symbol="AB", warnings=()) -> Document:
    growth = np.asarray(growth, np.float64)
    times_ns = np.arange(len(growth)) * MINUTE_NS if times_ns is None else np.array(times_ns)
    trips = [RoundTrip(symbol, 1, 0, MINUTE_NS, "signal", 1, 1.0, 100.0, 100.0 + each, 0.0) for each in profits]
    result = TradingResult(
        account=1_000.0,
        final_equity=1_000 * growth[-1],
        profit=1_000 * (growth[-1] - 1),
        total_return=growth[-1] - 1,
        fees=0.0,
        curves=Curves(
            times_ns=times_ns,
            growth=growth,
            held=None if held is None else np.array(held, np.float64),
            invested=np.zeros(len(growth)),
        ),
        statistics=trade_statistics(trips, curve_results(times_ns, growth)),
        trips=trips,
        conditions="Invented.",
        warnings=warnings,
        figures=(("orders", "0"),),
    )
    return Document("Result", "invented", (*result_sections(result), *trip_sections(result, str, "all")))


def test_it_opens_with_the_result_and_its_rows_add_up_to_it():
    text = to_markdown(document([1.0, 0.8, 1.1], held=[1.0, 1.0, 1.25], profits=[30.0, -10.0]))
    assert "**The strategy earned 100.00: +10.00%, against +25.00% for buy and hold.**" in text
    assert "largest drawdown: **20.00%**" in text
    assert re.findall(r"\| (\S+) \|$", text.partition("| exit by")[2].partition("\n\n")[0], re.M)[2:] == [
        *("+20.00", "+80.00", "+100.00")
    ]


@pytest.mark.parametrize(
    "arguments",
    [
        {"growth": [1.0]},
        {"growth": [1.0, 1.0], "held": [1.0, 1.0], "times_ns": [5, 5], "profits": [0.0]},
        {"growth": [1.0, 0.4, -0.3], "held": [1.0, 30.0, 50.0], "profits": [-90.0]},
        {"growth": [1.0, 2.0, 1e-9], "held": [1.0, 1e3, 1e7]},
        {"growth": [1.0, 1.0 + 1e-13], "profits": [1e-9]},
        {"growth": [1.0, 1.1, 1.2], "times_ns": [MINUTE_NS, 2 * MINUTE_NS, MINUTE_NS]},
    ],
    ids=["one close", "flat", "bankrupt", "logarithmic", "tiny", "prices start again"],
)
def test_any_curve_is_drawn_within_its_panel(arguments):
    page = to_html(document(**arguments))
    must_be_one_page(page)
    for markup in re.findall(r"<figure>(.*?)<figcaption", page):
        paths = [each.attrib["d"] for each in ElementTree.fromstring(markup).iter("path")]
        coordinates = [float(each) for path in paths for each in re.findall(r"-?\d+|nan|inf", path)]
        assert 0 <= min(coordinates) <= max(coordinates) <= 1_800


def test_a_long_run_makes_a_small_page_that_shows_its_deepest_fall():
    random = np.random.default_rng(1)
    growth = 1.0 + 1e-3 * random.normal(size=300_000)
    growth[123_456] = 0.5
    page = to_html(document(growth, held=growth, profits=random.normal(size=20_000)))
    assert len(page) < 150_000
    for colour in ("accent", "bad"):
        line = re.search(rf'd="M([^"]*)" class="{colour} stroke"', page)[1].split()
        assert ("741", "1800") in zip(line[::2], line[1::2], strict=True)


def test_many_warnings_are_all_told_without_lengthening_the_page():
    warnings = [f"warning {number} " + "word " * 30 for number in range(40)]
    page = to_html(document([1.0, 1.1], warnings=warnings))
    must_be_one_page(page)
    assert page.index("40 warnings") < page.index("<figure")
    assert all(each.strip() in page for each in warnings)


def test_outside_text_stays_text():
    page = to_html(document([1.0, 1.1], profits=[1.0], symbol="<b>&\x1b[31m", warnings=["<script>"]))
    assert ("<b>" in page, "<script>" in page, "\x1b" in page, "&lt;b&gt;&amp;" in page) == (False, False, False, True)
