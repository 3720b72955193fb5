"""The page that opens a report: short, drawn without an extra, and in agreement with the table of results."""

from __future__ import annotations

import html
import re
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from core.model.hangs import Hang
from core.model.text.plain_text import duration
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, pressed
from core.model.traced_cycles import CycleCause
from core.model.trade_changes import VETO_MEANINGS, ChangeCount
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.results.table import Results
from core.observe.analysis.slow_cycles import sentence
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.layout import Headline, Link, Picture, Section, to_html, to_markdown
from core.observe.report.page.flame import flame_picture
from core.observe.report.page.functions import HotFunction, functions_section, hot_functions
from core.observe.report.page.keys import keys_section
from core.observe.report.page.pictures import Bar, GainMark, Label, gain_plot, stacked_bars
from core.observe.report.report import make_report, to_dict
from core.observe.report.results.row_text import gain_text, times_text
from core.observe.report.slow_causes import RankedCause, SlowCauses
from core.timing.stacks import flame
from tests.support.report_pages import words_of
from tests.support.sessions.recorded import experiment, recorded_session
from tests.support.sessions.traced import slow

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    """A session with all off and all on, and two experiments on every key."""
    own = {"quic_consensus": (80.0, 20.0)}
    starts = (BASELINE, pressed(pressed(BASELINE, "s"), "m"))
    experiments = [experiment(start, pressed(start, key), 1.5, own) for start in starts for key in FIELD_OF_KEY]
    return read_evidence(recorded_session(tmp_path_factory.mktemp("page") / "session", experiments=experiments))


def words_before(page: str, tag: str) -> int:
    body = page.partition("<body>")[2]
    return len(html.unescape(re.sub(r"<[^>]+>", " ", body[: body.index(tag)])).split())


def test_even_a_busy_session_opens_with_a_picture_and_fits_one_page(evidence):
    hangs = tuple(Hang("node-1", cycle, cycle, 60e3, CycleCause.NETWORK) for cycle in range(1, 30))
    report = make_report(replace(evidence, end=replace(evidence.end, hangs=hangs)), {})
    functions = functions_section([HotFunction("judge", "trader.py:12", 0.1)] * 9, "Own time.", Link("All", "a.html"))
    page = to_html(document_of(report, functions=functions))
    assert words_before(page, "<svg") <= 120
    assert words_before(page, "<details") <= 700
    assert page.count("was still unfinished") >= len(hangs), "what does not fit is folded"


@pytest.mark.parametrize("ledger", [(), (Section("", (Headline("The strategy earned 1.00."),)),)])
def test_even_a_busy_session_folds_at_most_a_thousand_words(evidence, ledger):
    where = "core.node.leader.coordination:Coordinator.commit:106"
    traced = slow(9, cause=CycleCause.CPU_QUEUE, where=where)
    causes = (RankedCause(each, 0.1, 9.0, 3, "node-1", where, sentence(traced), "word " * 35) for each in CycleCause)
    changes = tuple(ChangeCount("vetoed", veto, 5) for veto in VETO_MEANINGS)
    strategy = "mine.py" if ledger else ""
    busy = replace(evidence, changes=changes, settings=evidence.settings.model_copy(update={"strategy": strategy}))
    page = to_html(document_of(make_report(busy, {}), SlowCauses(1, 30, 5, tuple(causes)), ledger=ledger))
    assert len(words_of(page[page.index("<details") :])) <= 1_000


def test_the_flame_graph_puts_each_process_below_its_stage_and_leaves_out_wrappers():
    folded = b"c;orders;gateway;sending;a a.py:1;<b> b.py:2 30\nc;orders;venue;[network] 45\nc;risk;node-0 25\n"
    picture = flame_picture(flame(folded).below[0], "")
    boxes = {box.text: re.findall(r"[\d.]+", box.get("style")) for box in ElementTree.fromstring(picture.markup)}
    assert boxes == {
        "orders 75%": ["0.00", "75.00", "0"],
        "venue 45%": ["0.00", "45.00", "24"],
        "network 45%": ["0.00", "45.00", "48"],
        "gateway 30%": ["45.00", "30.00", "24"],
        "sending 30%": ["45.00", "30.00", "48"],
        "<b> 30%": ["45.00", "30.00", "72"],
        "risk 25%": ["75.00", "25.00", "0"],
        "node-0 25%": ["75.00", "25.00", "24"],
    }
    assert picture.table.rows[0] == ("orders", "venue", "[network]", "45.0%")


def test_the_bars_and_the_gain_are_one_row_of_the_table(evidence):
    row = evidence.results.present.row_between(BASELINE, OPTIMISED)
    opening, keys, *_ = document_of(make_report(evidence, {})).sections
    headline, findings, *_, bars, _ = opening.blocks
    assert headline.text.startswith(f"Total: {gain_text(row)}, cycle {times_text(row)}")
    share = evidence.conclusion.total.after.shares["consensus"]
    assert f"The bottleneck is now consensus: {share:.0%} of the cycle." in findings.items
    assert bars.table.rows[-1] == ("whole cycle", duration(row.gain.before.cycle_ms), duration(row.gain.after.cycle_ms))
    plot = next(block for block in keys.blocks if isinstance(block, Picture))
    assert gain_text(row) in plot.markup
    assert gain_text(row) in [cells[-1] for cells in plot.table.rows]


@pytest.mark.parametrize("factor", [1.0, 2.0])
def test_two_times_of_one_setting_are_explained(evidence, factor):
    table = evidence.results.present
    row = table.row_between(BASELINE, OPTIMISED)
    before = replace(row.gain.before, cycle_ms=factor * row.gain.before.cycle_ms)
    rows = (table.rows[0], row, replace(row, gain=replace(row.gain, before=before)))
    section = keys_section(replace(table, rows=rows), evidence.end.loop)
    plot = next(block for block in section.blocks if isinstance(block, Picture))
    assert ("one setting can show different times" in plot.caption) == (factor != 1.0)


def test_without_a_comparison_the_page_shows_the_stages_of_the_json(evidence):
    report = make_report(replace(evidence, results=Results(), requested_toggles=evidence.toggles), {})
    headline, *_, stages, _ = document_of(report).sections[0].blocks
    steps = to_dict(report)["steps"]
    assert headline.text == f"The bottleneck is consensus: {max(step['share'] for step in steps):.0%} of the cycle."
    assert [cells[-1] for cells in stages.table.rows] == [f"{step['share']:.1%}" for step in steps]


def test_only_the_demonstration_is_compared_with_the_reference(evidence):
    subjects = ("reference profile", "GPU")
    demonstration = to_markdown(document_of(make_report(evidence, {})))
    assert [each for each in subjects if each not in demonstration] == []
    own = replace(evidence, settings=evidence.settings.model_copy(update={"strategy": "mine.py"}))
    text = to_markdown(document_of(make_report(own, {})))
    assert [each for each in subjects if each in text] == []
    assert "days of work" in to_markdown(document_of(make_report(own, {"x": 2.0}))), "unless --days asks for it"
    assert to_dict(make_report(own, {})).keys() == to_dict(make_report(evidence, {})).keys()


def test_a_function_counts_its_built_ins_but_not_its_waits():
    folded = b"cycle;a a.py:1 10\ncycle;a a.py:1;len 20\ncycle;a a.py:1;[disk] 50\ncycle;b b.py:2 15\ncycle;[CPU] 5\n"
    assert hot_functions(flame(folded)) == [("a", "a.py:1", 0.3), ("b", "b.py:2", 0.15)]


def test_gains_lie_on_a_logarithmic_axis_with_losses_left_of_one():
    marks = [
        GainMark(label=Label(text="key"), value=Label(text="gain"), interval=interval, colour="good")
        for interval in (PairedRatio(0.5, 0.25, 1.0), PairedRatio(2.0, 1.0, 4.0), None)
    ]
    dots = ElementTree.fromstring(gain_plot(marks)).iter("circle")
    assert [dot.get("cx") for dot in dots] == ["27.00%", "73.00%"]


def test_a_name_from_a_program_cannot_become_markup():
    name = '<b a="1">株</b>'
    bar = Bar(label=Label(text=name, note=name, key=name), value=Label(text=name), parts={name: 1.0})
    picture = ElementTree.fromstring(f"<p>{stacked_bars([bar], {name: 'other'}, {name: name})}</p>")
    assert not list(picture.iter("b"))
    assert name in picture.itertext()
