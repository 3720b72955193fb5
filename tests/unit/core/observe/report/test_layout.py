"""Outside text stays plain text in Markdown and HTML, and both have the same order."""

import pytest
from markdown_it import MarkdownIt

from core.observe.report.layout import (
    Document,
    Headline,
    Items,
    Link,
    Paragraph,
    Picture,
    ReportTable,
    Section,
    Tiles,
    to_html,
    to_markdown,
)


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
    assert "<p>run <code>tradetui compare A B --by profit</code></p>" in to_html(document)


def test_controls_line_breaks_and_secrets_are_removed():
    document = document_with("a\x1b[2J\u202e\n\n# b http://host/feed?key=letmein")
    for page in (to_markdown(document), to_html(document)):
        assert not [each for each in ("\x1b", "\u202e", "\n# b", "letmein") if each in page]


def test_folded_sections_come_last_and_empty_ones_not_at_all():
    sections = (
        Section("details", (Link("a <b>", "a b.html"),), is_folded=True),
        Section("empty", ()),
        Section("", (Tiles((("cycle", "1 ms"),)), Picture("<svg></svg>", table=ReportTable(("x",), (("y",),))))),
    )
    document = Document("title", "subtitle", sections)
    assert to_markdown(document).split("\n\n")[2:] == [
        "- cycle: **1 ms**",
        "| x |\n| --- |\n| y |",
        "---",
        "## details",
        "[a \\<b>](a%20b.html)\n",
    ]
    page, _, folded = to_html(document).partition("<details>")
    assert "<figure><svg></svg></figure>" in page
    assert "<h2>" not in page
    assert '<a href="a%20b.html">a &lt;b&gt;</a>' in folded
