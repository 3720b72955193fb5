"""Writes a document as one HTML file without scripts, fonts or requests, or as Markdown."""

from __future__ import annotations

import html
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias

from core.runtime.masking import mask_text
from core.runtime.plain_text import one_line

# The policy makes the browser refuse all requests, whatever the report's text contains.
_POLICY = "default-src 'none'; style-src 'unsafe-inline'"

_STYLE = """
:root { color-scheme: light; }
body { font: 15px/1.5 system-ui, sans-serif; color: #1b1f24; background: #fff; max-width: 68rem; margin: 2rem auto;
  padding: 0 1.25rem; }
h1 { font-size: 1.7rem; margin: 0; }
h2 { font-size: 1.2rem; margin: 2.2rem 0 .6rem; padding-top: .6rem; border-top: 1px solid #c9d1d9; }
.subtitle, caption, figcaption { color: #57606a; font-size: .85rem; }
p { max-width: 52rem; margin: .6rem 0; }
p.headline { font-size: 1.35rem; line-height: 1.4; font-weight: 600; margin: 1rem 0; }
table { border-collapse: collapse; margin: .8rem 0; font-size: .82rem; font-variant-numeric: tabular-nums; }
caption { caption-side: bottom; text-align: left; padding-top: .35rem; max-width: 52rem; }
th, td { padding: .2rem .55rem; text-align: right; vertical-align: top; white-space: nowrap; }
th { border-bottom: 1.5px solid #1b1f24; font-weight: 600; vertical-align: bottom; white-space: normal; }
td { border-bottom: 1px solid #eaeef2; }
.text { text-align: left; }
td.wrapped { text-align: left; white-space: normal; }
td.CRITICAL { color: #a4262c; font-weight: 600; } td.HIGH { color: #c8641d; font-weight: 600; }
td.MEDIUM { color: #8f6e10; } td.ACCEPTABLE { color: #3d6b42; } td.NEGLIGIBLE { color: #6e7781; }
code { font: .9em ui-monospace, monospace; background: #f3f5f7; padding: 0 .2em; }
figure { margin: 1rem 0; } figure svg { max-width: 100%; height: auto; }
.wide { overflow-x: auto; }
@page { size: A4; margin: 14mm; }
@media print { body { margin: 0; max-width: none; font-size: 9.5pt; padding: 0; }
  h2, figcaption { break-after: avoid; } figure, tr { break-inside: avoid; } table { font-size: 7.2pt; }
  th, td { padding: .1rem .3rem; } thead { display: table-header-group; } .wide { overflow: visible; } }
"""

_VERDICTS = frozenset(("CRITICAL", "HIGH", "MEDIUM", "ACCEPTABLE", "NEGLIGIBLE"))

_CODE = re.compile(r"`([\w-][\w .,:=/-]*)`")
"""A command in backquotes. Outside text can contain backquotes too, so only harmless characters count as code."""
_MARKUP = re.compile(r"[\\`*\[\]<|~$]|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])")
"""Markdown's inline syntax, with entities and GitHub's formulas. An underscore between two letters is literal."""
_BLOCK_MARK = re.compile(r"^(\d+(?=[.)](?: |$))|(?=[#>+=-]))")
"""The position before a character that would start a heading, quotation or list."""


def safe_text(text: str) -> str:
    """Prepare any text of a report: one line, no control characters, URLs masked."""
    return mask_text(one_line(text))


def escape(text: str) -> str:
    return html.escape(safe_text(text))


def to_html(document: Document, plots: Mapping[str, str]) -> str:
    """Render the document as an HTML page with all text escaped. `plots` maps `Figure` names to `<svg>` elements."""
    title = escape(f"{document.title}: {document.subtitle}")
    head = (
        '<meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<meta http-equiv="Content-Security-Policy" content="{html.escape(_POLICY)}">'
        f"<title>{title}</title><style>{_STYLE}</style>"
    )
    page = _body(document, plots)
    return f'<!doctype html>\n<html lang="en">\n<head>{head}</head>\n<body>\n{page}\n</body>\n</html>\n'


def to_html_fragment(document: Document, plots: Mapping[str, str]) -> str:
    """Render the document as one element for a notebook. Its styles are nested, so they affect nothing else."""
    style = "color: #1b1f24; background: #fff; padding: 1rem; table, tr, code { color: inherit; background: none; }"
    style += _STYLE + "th, td { padding: .2rem .3rem; }"  # the doubled class below outranks the notebook's theme
    return f'<div class="tradetui"><style>div.tradetui.tradetui {{ {style} }}</style>{_body(document, plots)}</div>'


def _body(document: Document, plots: Mapping[str, str]) -> str:
    body = [f"<h1>{escape(document.title)}</h1>", f'<p class="subtitle">{escape(document.subtitle)}</p>']
    for section in document.sections:
        body.append(f"<section><h2>{escape(section.title)}</h2>")
        body += [_html_block(block, plots) for block in section.blocks]
        body.append("</section>")
    return "\n".join(body)


def _html_block(block: Block, plots: Mapping[str, str]) -> str:
    if isinstance(block, Headline):
        return f'<p class="headline">{_inline(block.text)}</p>'
    if isinstance(block, Paragraph):
        return f"<p>{_inline(block.text)}</p>"
    if isinstance(block, Items):
        return f"<ul>{''.join(f'<li>{_inline(item)}</li>' for item in block.items)}</ul>"
    if isinstance(block, Figure):
        plot = plots.get(block.plot)
        return f"<figure>{plot}<figcaption>{escape(block.caption)}</figcaption></figure>" if plot else ""
    return _table(block)


def _inline(text: str) -> str:
    """Escape a sentence for HTML, with commands in backquotes as code."""
    return _CODE.sub(r"<code>\1</code>", escape(text))


def _table(table: ReportTable) -> str:
    def cell(k: int, text: str) -> str:
        kinds = [
            name for name, applies in (("wrapped", k in table.wrapped), ("text", k < table.text_columns)) if applies
        ]
        kinds += [text] if text in _VERDICTS else []
        return f'<td class="{" ".join(kinds)}">{escape(text)}</td>' if kinds else f"<td>{escape(text)}</td>"

    words = {*range(table.text_columns), *table.wrapped}
    head = "".join(
        f'<th scope="col" class="text">{escape(name)}</th>' if k in words else f'<th scope="col">{escape(name)}</th>'
        for k, name in enumerate(table.columns)
    )
    rows = "\n".join(f"<tr>{''.join(cell(k, text) for k, text in enumerate(row))}</tr>" for row in table.rows)
    caption = f"<caption>{escape(table.caption)}</caption>" if table.caption else ""
    return f'<div class="wide"><table>{caption}<thead><tr>{head}</tr></thead><tbody>\n{rows}\n</tbody></table></div>'


def to_markdown(document: Document) -> str:
    """Render the document as Markdown, without its plots."""
    parts = [f"# {_as_it_is(document.title)}", f"*{_as_it_is(document.subtitle)}*"]
    for section in document.sections:
        parts.append(f"## {_as_it_is(section.title)}")
        parts += [_markdown_block(block) for block in section.blocks if not isinstance(block, Figure)]
    return "\n\n".join(parts) + "\n"


def _markdown_block(block: Headline | Paragraph | Items | ReportTable) -> str:
    if isinstance(block, Headline):
        return f"**{_sentence(block.text)}**"
    if isinstance(block, Paragraph):
        return _sentence(block.text)
    if isinstance(block, Items):
        return "\n".join(f"- {_sentence(item)}" for item in block.items)
    words = {*range(block.text_columns), *block.wrapped}
    rules = ["---" if k in words else "--:" for k in range(len(block.columns))]
    lines = [block.columns, tuple(rules), *block.rows]
    table = "\n".join(f"| {' | '.join(map(_as_it_is, line))} |" for line in lines)
    return f"{table}\n\n*{_as_it_is(block.caption)}*" if block.caption else table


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
class Figure:
    """A plot, by its name in `core.report.plots`; only HTML shows it."""

    plot: str
    caption: str


Block: TypeAlias = Headline | Paragraph | Items | ReportTable | Figure


@dataclass(frozen=True, slots=True)
class Section:
    title: str
    blocks: tuple[Block, ...]


@dataclass(frozen=True, slots=True)
class Document:
    title: str
    subtitle: str
    sections: tuple[Section, ...]
