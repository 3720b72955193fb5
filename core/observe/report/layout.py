"""Writes a document as one HTML file without scripts, fonts or requests, or as Markdown."""

from __future__ import annotations

import html
import re
from dataclasses import dataclass
from typing import TypeAlias
from urllib.parse import quote

from core.model.text.masking import mask_text
from core.model.text.plain_text import one_line
from core.observe.report.stylesheet import PAGE_STYLE, STYLE

# The policy makes the browser refuse all requests, whatever the report's text contains.
_POLICY = "default-src 'none'; style-src 'unsafe-inline'"

_CODE = re.compile(r"`([\w-][\w .,:=/-]*)`")
"""A command in backquotes. Outside text can contain backquotes too, so only harmless characters count as code."""
_MARKUP = re.compile(r"[\\`*\[\]<|~$]|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])")
"""Markdown's inline syntax, with entities and GitHub's formulas. An underscore between two letters is literal."""
_BEFORE_UNIT = re.compile(r"(?<=\d) (?=[mµn]?s\b)")
_BLOCK_MARK = re.compile(r"^(\d+(?=[.)](?: |$))|(?=[#>+=-]))")
"""The position before a character that would start a heading, quotation or list."""


def safe_text(text: str) -> str:
    """Prepare any text of a report: one line, no control characters, URLs masked."""
    return mask_text(one_line(text))


def escape(text: str) -> str:
    return html.escape(safe_text(text))


def to_html(document: Document) -> str:
    """Render the document as an HTML page with all text escaped."""
    title = escape(f"{document.title}: {document.subtitle}")
    head = (
        '<meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<meta http-equiv="Content-Security-Policy" content="{html.escape(_POLICY)}">'
        f"<title>{title}</title><style>{STYLE}{PAGE_STYLE}</style>"
    )
    page = _body(document)
    return f'<!doctype html>\n<html lang="en">\n<head>{head}</head>\n<body>\n{page}\n</body>\n</html>\n'


def to_html_fragment(document: Document) -> str:
    """Render the document for a notebook. Its styles affect nothing else."""
    return f"<style>{STYLE}</style>{_body(document)}"


def _body(document: Document) -> str:
    body = [f"<header><h1>{escape(document.title)}</h1>{_note(document.subtitle)}</header>"]
    for section in document.in_order():
        blocks = "\n".join(_html_block(block) for block in section.blocks)
        if section.is_folded:
            body.append(f"<details><summary>{escape(section.title)}</summary>\n{blocks}</details>")
        else:
            heading = f"<h2>{escape(section.title)}</h2>" if section.title else ""
            body.append(f"<section>{heading}\n{blocks}</section>")
    content = "\n".join(body)
    return f'<div class="tradetui">{content}</div>'


def _html_block(block: Block) -> str:
    match block:
        case Headline():
            unbroken = _BEFORE_UNIT.sub("&nbsp;", _inline(block.text))
            return f'<p class="headline">{unbroken}</p>'
        case Paragraph():
            return f"<p>{_inline(block.text)}</p>"
        case Note():
            return _note(block.text)
        case Items():
            return f"<ul>{''.join(f'<li>{_inline(item)}</li>' for item in block.items)}</ul>"
        case Tiles():
            tiles = (f"<div><dt>{escape(label)}</dt><dd>{escape(value)}</dd></div>" for label, value in block.figures)
            return f"<dl>{''.join(tiles)}</dl>"
        case Link():
            return f'<p><a href="{quote(block.file)}">{escape(block.text)}</a></p>'
        case Picture():
            caption = f'<figcaption class="note">{_inline(block.caption)}</figcaption>' if block.caption else ""
            return f"<figure>{block.markup}{caption}</figure>"
        case ReportTable():
            return _table(block)


def _note(text: str) -> str:
    return f'<p class="note">{_inline(text)}</p>' if text else ""


def _inline(text: str) -> str:
    """Escape a sentence for HTML, with commands in backquotes as code."""
    return _CODE.sub(r"<code>\1</code>", escape(text))


def _table(table: ReportTable) -> str:
    def cell(k: int, text: str) -> str:
        kinds = [
            name for name, applies in (("wrapped", k in table.wrapped), ("text", k < table.text_columns)) if applies
        ]
        return f'<td class="{" ".join(kinds)}">{escape(text)}</td>' if kinds else f"<td>{escape(text)}</td>"

    words = {*range(table.text_columns), *table.wrapped}
    head = "".join(
        f'<th scope="col" class="text">{escape(name)}</th>' if k in words else f'<th scope="col">{escape(name)}</th>'
        for k, name in enumerate(table.columns)
    )
    rows = "\n".join(f"<tr>{''.join(cell(k, text) for k, text in enumerate(row))}</tr>" for row in table.rows)
    head = f"<thead><tr>{head}</tr></thead>" if any(table.columns) else ""
    return f'<div class="wide"><table>{head}<tbody>\n{rows}\n</tbody></table></div>{_note(table.caption)}'


def to_markdown(document: Document) -> str:
    """Render the document as Markdown. Tables replace its pictures, and a rule precedes the folded sections."""
    parts = [f"# {_as_it_is(document.title)}", f"*{_as_it_is(document.subtitle)}*"]
    first_folded = next((section for section in document.in_order() if section.is_folded), None)
    for section in document.in_order():
        if section is first_folded:
            parts.append("---")
        if section.title:
            parts.append(f"## {_as_it_is(section.title)}")
        parts += filter(None, map(_markdown_block, section.blocks))
    return "\n\n".join(parts) + "\n"


def _markdown_block(block: Block) -> str:
    match block:
        case Headline():
            return f"**{_sentence(block.text)}**"
        case Paragraph():
            return _sentence(block.text)
        case Note():
            return f"*{_sentence(block.text)}*"
        case Items():
            return "\n".join(f"- {_sentence(item)}" for item in block.items)
        case Tiles():
            return "\n".join(f"- {_sentence(label)}: **{_as_it_is(value)}**" for label, value in block.figures)
        case Link():
            return f"[{_as_it_is(block.text)}]({quote(block.file)})"
        case Picture():
            return "" if block.table is None else _markdown_table(block.table)
        case ReportTable():
            return _markdown_table(block)


def _markdown_table(table: ReportTable) -> str:
    words = {*range(table.text_columns), *table.wrapped}
    rules = ["---" if k in words else "--:" for k in range(len(table.columns))]
    lines = [table.columns, tuple(rules), *table.rows]
    text = "\n".join(f"| {' | '.join(map(_as_it_is, line))} |" for line in lines)
    return f"{text}\n\n*{_sentence(table.caption)}*" if table.caption else text


def _as_it_is(text: str) -> str:
    """Escape text for Markdown, so that none of its characters is read as markup."""
    return _MARKUP.sub(r"\\\g<0>", safe_text(text))


def _sentence(text: str) -> str:
    """Escape a sentence for Markdown, but keep commands in backquotes as code."""
    parts = _CODE.split(safe_text(text).strip())
    escaped = "".join(f"`{part}`" if k % 2 else _MARKUP.sub(r"\\\g<0>", part) for k, part in enumerate(parts))
    return _BLOCK_MARK.sub(r"\1\\", escaped)


# The blocks of a document, from which HTML and Markdown are written.


@dataclass(frozen=True, slots=True)
class Paragraph:
    text: str


@dataclass(frozen=True, slots=True)
class Headline:
    """A key finding, shown prominently."""

    text: str


@dataclass(frozen=True, slots=True)
class Note:
    """Small print."""

    text: str


@dataclass(frozen=True, slots=True)
class Items:
    items: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ReportTable:
    """A table of strings. The first `text_columns` columns and those in `wrapped` align left, the others right."""

    columns: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    caption: str = ""
    text_columns: int = 1
    wrapped: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Picture:
    """A drawing. Markdown shows `table` instead, or nothing."""

    markup: str
    """Elements from `core.observe.report.svg`. It is not escaped again."""
    caption: str = ""
    table: ReportTable | None = None


@dataclass(frozen=True, slots=True)
class Tiles:
    """A few key figures in large type, each as a label and a value."""

    figures: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Link:
    """A link to another file, by its path relative to the page."""

    text: str
    file: str


Block: TypeAlias = Headline | Paragraph | Note | Items | Tiles | Link | ReportTable | Picture


@dataclass(frozen=True, slots=True)
class Section:
    """A part of a document. The opening section has no title, and its first `Headline` is the page's largest text."""

    title: str
    blocks: tuple[Block, ...]
    is_folded: bool = False


@dataclass(frozen=True, slots=True)
class Document:
    title: str
    subtitle: str
    sections: tuple[Section, ...]

    def in_order(self) -> list[Section]:
        """Return the open sections, and then the folded ones, without those that are empty."""
        return sorted((section for section in self.sections if section.blocks), key=lambda section: section.is_folded)
