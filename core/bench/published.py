"""The figures of `tradetui bench all` as Markdown: the whole table, and the headlines between the marks in README."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from core.bench.rows import Row
from core.model.toggles import FIELD_OF_KEY
from net.bounded import MIB, LimitError, parse_json, read_bytes, shorten

BEGIN = "<!-- bench: written by `tradetui bench table --readme`, do not edit -->"
END = "<!-- /bench -->"
HEADLINE = "all.cycles_per_s.3ms"
"""The row of all optimisations on against all off."""
FILE_BYTES_MAX = 4 * MIB


class PublishError(ValueError):
    """The file of figures or the README cannot be used; the text says which and why."""


def read_document(path: Path) -> dict[str, Any]:
    """The JSON that `bench all` wrote. Raises PublishError."""
    try:
        document = parse_json(read_bytes(path, FILE_BYTES_MAX, "benchmark results"), path)
        to_markdown(document)  # fails for every field that is missing or of the wrong type
    except LimitError as error:
        raise PublishError(str(error)) from None
    except OSError as error:
        raise PublishError(f"{path}: {error.strerror}") from None
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise PublishError(f"{path} was not written by `tradetui bench all`: {shorten(error, 200)}") from None
    return dict(document)


def to_markdown(document: Mapping[str, Any]) -> str:
    """Every row, under what it was measured."""
    rows = [Row(**row) for row in document["rows"]]
    missing = document["settings"]["missing"]
    note = f"\n\nNot measured: {', '.join(missing)}." if missing else ""
    return f"# tradetui bench all\n\n{_under_what(document)}\n\n{_table(rows)}{note}\n"


def to_readme(document: Mapping[str, Any]) -> str:
    """What stands between the marks, the marks included: a few lines, without a table."""
    rows = {row.name: row for row in (Row(**row) for row in document["rows"])}
    lines = []
    if HEADLINE in rows:
        lines.append(
            f"- All optimisations on against all off: the median cycle is **{_times(rows[HEADLINE])}** as fast."
        )
    toggles = {name: rows[f"toggle.{key}"] for key, name in FIELD_OF_KEY.items() if f"toggle.{key}" in rows}
    clear = {name: row for name, row in toggles.items() if (row.ratio_lo or 0.0) > 1.0}
    if clear:
        gains = ", ".join(f"{_words(name)} {_times(row)}" for name, row in clear.items())
        lines.append(f"- One on, the others off: {gains}.")
    if len(clear) < len(toggles):
        others = ", ".join(_words(name) for name in toggles if name not in clear)
        lines.append(f"- No clear gain by itself: {others}.")
    under = f"{_machine(document)}, with the venue 3 ms away (injected); 95 % intervals in brackets:"
    return "\n".join((BEGIN, under, "", *lines, END))


def _times(row: Row) -> str:
    return f"{row.ratio:.1f} times ({row.ratio_lo:.1f}–{row.ratio_hi:.1f})"


def _words(field: str) -> str:
    return field.replace("_", " ").replace("rtt", "RTT").replace("dtw", "DTW")


def write_readme(path: Path, document: Mapping[str, Any]) -> None:
    """Replace what stands between the marks. Raises PublishError where they are not there once."""
    try:
        text = read_bytes(path, FILE_BYTES_MAX, "a README").decode()
    except LimitError as error:
        raise PublishError(str(error)) from None
    except UnicodeDecodeError:
        raise PublishError(f"{path} is not UTF-8 text") from None
    if text.count(BEGIN) != 1 or text.count(END) != 1 or text.index(BEGIN) > text.index(END):
        raise PublishError(f"{path} needs the two marks once each, in order: {BEGIN} and {END}")
    before, after = text[: text.index(BEGIN)], text[text.index(END) + len(END) :]
    path.write_text(before + to_readme(document) + after, encoding="utf-8")


def _machine(document: Mapping[str, Any]) -> str:
    machine, taken = document["machine"], document["settings"]["taken"][:10]
    kind = f" ({machine['processor_kind']})" if machine.get("processor_kind") else ""
    return f"Measured {taken} on {machine['processor']}{kind}, {machine['cores']} cores, Python {machine['python']}"


def _under_what(document: Mapping[str, Any]) -> str:
    settings = document["settings"]
    loads = [task["load_before"] for task in settings["tasks"].values()]
    load = f"load before each part {min(loads):g} to {max(loads):g}" if loads else "no part was measured"
    return (
        f"{_machine(document)} ({settings['form']} form, {load}). Interleaved on one swarm, 95 % intervals. Injected:"
        " venue latency of 3 ms in `3ms` rows and in `toggle`, link delay in `link` rows, nothing else."
    )


def _table(rows: Sequence[Row]) -> str:
    lines = ["| figure | unit | ours | against | theirs | times better | 95 % |", "|---|---|--:|---|--:|--:|--:|"]
    for row in rows:
        theirs = "" if row.theirs is None else f"{row.theirs:,.4g}"
        ratio = "" if row.ratio is None else f"{row.ratio:,.2f}"
        interval = "" if row.ratio_lo is None else f"{row.ratio_lo:,.2f}–{row.ratio_hi:,.2f}"
        cells = (f"`{row.name}`", row.unit, f"{row.ours:,.4g}", row.against or "", theirs, ratio, interval)
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
