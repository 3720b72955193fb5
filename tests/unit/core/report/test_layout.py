"""Outside text stays plain text in Markdown, HTML and plots."""

from dataclasses import replace
from xml.etree import ElementTree

import pytest
from markdown_it import MarkdownIt

from core.report.evidence import read_evidence
from core.report.layout import Document, Headline, Items, Paragraph, ReportTable, Section, to_html, to_markdown
from core.report.plots import draw
from core.report.report import make_report
from tests.support.sessions.recorded import recorded_session


def document_with(text: str) -> Document:
    blocks = (Headline(f"a {text} z"), Paragraph(text), Items((text,)), ReportTable((text,), ((text,),), f"a {text} z"))
    return Document(text, f"a {text} z", (Section(text, blocks),))


def parsed(text: str) -> list:
    tokens = MarkdownIt("commonmark").enable(["table", "strikethrough"]).parse(to_markdown(document_with(text)))
    return [each for token in tokens for each in token.children or [token] if each.type != "text" or each.content]


@pytest.mark.parametrize(
    "text",
    [
        "<img src=x onerror=alert(1)> ![x](pixel.png)",
        "`<b>` ``` *a* __b__ ~~c~~ d|e \\",
        "# heading",
        "> quotation",
        "1. item",
        "---",
        "&lt; &#27; $x$ [a]: b",
    ],
)
def test_markdown_shows_any_text_as_it_is(text):
    tokens = parsed(text)
    assert [token.type for token in tokens] == [token.type for token in parsed("word")]
    assert [token.content for token in tokens] == [token.content.replace("word", text) for token in parsed("word")]


def test_commands_stay_code():
    document = document_with("run `tradetui compare A B --by profit`")
    assert "\nrun `tradetui compare A B --by profit`\n" in to_markdown(document)
    assert "<p>run <code>tradetui compare A B --by profit</code></p>" in to_html(document, {})


def test_controls_line_breaks_and_secrets_are_removed():
    document = document_with("a\x1b[2J\u202e\n\n# b http://host/feed?key=letmein")
    for page in (to_markdown(document), to_html(document, {})):
        assert not [each for each in ("\x1b", "\u202e", "\n# b", "letmein") if each in page]


@pytest.mark.slow
def test_plot_labels_are_no_formulas(tmp_path):
    report = make_report(read_evidence(recorded_session(tmp_path / "session")), {})
    names = ("pnl_$_vs_$", "a\x1b[2Jb", "<b>株</b>")
    ranking = tuple(replace(row, name=name) for row, name in zip(report.profile.ranking, names, strict=False))
    svg = draw(replace(report, profile=replace(report.profile, ranking=ranking)))["ranking"]
    assert {"pnl_$_vs_$", "a[2Jb", "<b>株</b>"} <= set(ElementTree.fromstring(svg).itertext())
