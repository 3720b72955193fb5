"""Renders the results of `tradetui bench all` as Markdown: the benchmark page and the README's generated block."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

from core.bench.published.page import MixedRunsError, is_gain, is_loss, sections_of
from core.bench.rows import Row
from core.model.toggles import FIELD_OF_KEY
from net.bounded import MIB, LimitError, parse_json, read_bytes, shorten
from net.storage.files import replace_file

BEGIN = "<!-- bench: written by `tradetui bench table --readme`, do not edit -->"
END = "<!-- /bench -->"
HEADLINE = "all.cycles_per_s.3ms"
"""Name of the row that compares all optimisations on with all off."""
BATCHING = "toggle.b.others_on"
"""Name of the batching row. Batching gives most of the total speed-up if its ratio exceeds the total's square root."""
CONSENSUS = "toggle.m.others_on"
"""Name of the row that compares auto mode with Byzantine mode, with all other optimisations on."""
LATENCY = "latency.p50"
"""Name of the row with the median time from a bar's close to the first order."""
FILE_BYTES_MAX = 4 * MIB
_SAME_MACHINE = ("processor", "cores", "python")

_METHOD = """\
- A variant and its baseline alternate, so a change in the machine's speed affects both alike. Ratios are therefore more
  reliable than absolute times.
- A row with a number of cycles comes from one swarm, which runs blocks of cycles with each setting in turn (A B B A).
  Its values are geometric means of the blocks' medians. The swarm has four nodes and trades the shipped data, unless
  the row says otherwise.
- The other rows show medians over several rounds. Their speed-up is the median of the rounds' ratios, so it can differ
  from the ratio of the two values.
- A speed-up above 1 is faster than the baseline. The result is a gain if the whole 95 % interval is above 1, and a
  loss if it is below 1.
- Venue latency and link delay are injected, and only where a row or its section names them."""


class PublishError(ValueError):
    """The results file or the README cannot be used; the message says which and why."""


@contextmanager
def _reading(path: Path, writer: str) -> Iterator[None]:
    """Turn every failure to read or use the results in `path` into a PublishError."""
    try:
        yield
    except MixedRunsError as error:
        raise PublishError(
            f"{path}: {error}. The machine's speed differs between runs, so their figures cannot be compared. Run "
            "`tradetui bench all` again, or give --add one file that has every row of that table"
        ) from None
    except LimitError as error:
        raise PublishError(str(error)) from None
    except OSError as error:
        raise PublishError(f"{path}: {error.strerror}") from None
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise PublishError(f"{path} was not written by {writer}: {shorten(error, 200)}") from None


def _parse(path: Path) -> Any:
    return parse_json(read_bytes(path, FILE_BYTES_MAX, "benchmark results"), path)


def read_document(path: Path, parts: Sequence[Path] = ()) -> dict[str, Any]:
    """Read the JSON that `bench all` wrote to `path`, and merge in the rows of the result files `parts`.

    Merged rows replace rows of the same name, and are saved to `path`. On PublishError the file is left unchanged.
    """
    with _reading(path, "`tradetui bench all`"):
        document: dict[str, Any] = _parse(path)
        to_markdown({**document, "settings": document["settings"] | {"added": {}}})  # fails for every invalid field
    for part_path in parts:
        with _reading(part_path, "`tradetui bench ... --json`"):
            part = _parse(part_path)
            fresh = [asdict(Row(**row)) for row in part["rows"]]
            differences = [key for key in _SAME_MACHINE if part["machine"][key] != document["machine"][key]]
            run = part["settings"].get("run") or part["settings"]["taken"]  # Up to release 0.3, a file has no `run`.
            names = dict.fromkeys((row["name"] for row in fresh), run)
            kept = document["rows"]
            place = next((at for at, row in enumerate(kept) if row["name"] in names), len(kept))
            document["rows"] = [*kept[:place], *fresh, *(row for row in kept[place:] if row["name"] not in names)]
            document["settings"]["added"] = document["settings"].get("added", {}) | names
        if differences:
            raise PublishError(
                f"{part_path} and {path} were measured on different machines ({', '.join(differences)}); one page "
                "describes one machine, so run `tradetui bench all` on this one first"
            )
    with _reading(path, "`tradetui bench all`"):
        to_markdown(document)
    if parts:
        replace_file(path, json.dumps(document, indent=1).encode() + b"\n")
    return document


def to_markdown(document: Mapping[str, Any]) -> str:
    """Return the benchmark page: machine, method and every row."""
    missing = document["settings"]["missing"]
    parts = [
        "# Benchmarks",
        (
            "This page is generated by `tradetui bench table` from the results of `tradetui bench all`; `make bench` "
            "runs both. Do not edit.\n[Measuring](measuring.md#other-benchmarks) lists the commands for figures that "
            "are not on this page."
        ),
        f"## Machine\n\n{_conditions(document)}",
        *([f"Not measured: {'; '.join(missing)}."] if missing else []),
        f"## Method\n\n{_METHOD}",
        *sections_of([Row(**row) for row in document["rows"]], document["settings"].get("added", {})),
    ]
    return "\n\n".join(parts) + "\n"


def to_readme(document: Mapping[str, Any]) -> str:
    """Return the README's generated block, markers included: a few lines, without a table."""
    rows = {row.name: row for row in (Row(**row) for row in document["rows"])}
    lines = []
    if HEADLINE in rows:
        lines.append(
            f"- With all optimisations on, the median cycle is **{_times(rows[HEADLINE])}** as fast as with all off."
        )
        batching = rows.get(BATCHING)
        if batching is not None and (batching.ratio or 0.0) ** 2 > (rows[HEADLINE].ratio or 0.0):
            lines.append(
                "- Most of that factor comes from batching, which decides a cycle's 20 proposals in one round instead "
                f"of 20: with all other optimisations on, it makes the median cycle {_times(batching)} as fast."
            )
        lines.append(_trust_line(rows.get(CONSENSUS)))
    toggles = {_words(name): rows[f"toggle.{key}"] for key, name in FIELD_OF_KEY.items() if f"toggle.{key}" in rows}
    for label, chosen in (("Optimisations that help", is_gain), ("Optimisations that hurt", is_loss)):
        if found := [f"{_times(row)} as fast with {name}" for name, row in toggles.items() if chosen(row)]:
            lines.append(f"- {label} when switched on alone: the median cycle is {', '.join(found)}.")
    if unclear := [name for name, row in toggles.items() if not is_gain(row) and not is_loss(row)]:
        lines.append(f"- Optimisations that make no clear difference when switched on alone: {', '.join(unclear)}.")
    latency = rows.get(LATENCY)
    if latency is not None and latency.theirs is not None:
        lines.extend(("", _latency_line(latency)))
    short = ", in the benchmarks' short form" if document["settings"]["form"] == "short" else ""
    under = (
        f"{_machine(document)}, with 3 ms of injected venue latency{short}. Each speed-up below is followed by its "
        "95 % confidence interval:"
    )
    return "\n".join((BEGIN, under, "", *lines, END))


def _trust_line(consensus: Row | None) -> str:
    """Return the README's warning that all optimisations include auto mode, with that mode's speed-up if measured."""
    warning = '- "All on" replaces Byzantine consensus with auto mode, which **trusts every node for ordinary orders**'
    if consensus is None:
        return f"{warning}."
    return f"{warning}: with all other optimisations on, it makes the median cycle {_times(consensus)} as fast."


def _latency_line(latency: Row) -> str:
    return (
        f"At a local exchange, the swarm's first order arrives {latency.ours:.0f} ms after a bar closes, against "
        f"{latency.theirs:.0f} ms for the baseline ({latency.against}). Both are medians."
    )


def _times(row: Row) -> str:
    digits = 2 if is_loss(row) else 1  # one digit would show 0.89 (0.85–0.92) as 0.9 (0.9–0.9)
    return f"{row.ratio:.{digits}f} times ({row.ratio_lo:.{digits}f}–{row.ratio_hi:.{digits}f})"


def _words(field: str) -> str:
    named = {
        "serialization": "Cap'n Proto serialization",
        "consensus": "Raft consensus",
        "zero_rtt": "0-RTT",
        "dtw_kernel": "pruned DTW kernel",
    }
    return named.get(field, field.replace("_", " "))


def write_readme(path: Path, document: Mapping[str, Any]) -> None:
    """Replace the README's generated block. Raises PublishError unless each marker occurs exactly once."""
    try:
        text = read_bytes(path, FILE_BYTES_MAX, "a README").decode()
    except LimitError as error:
        raise PublishError(str(error)) from None
    except UnicodeDecodeError:
        raise PublishError(f"{path} is not UTF-8 text") from None
    if text.count(BEGIN) != 1 or text.count(END) != 1 or text.index(BEGIN) > text.index(END):
        raise PublishError(f"{path} must contain these two markers once each, in this order: {BEGIN} and {END}")
    before, after = text[: text.index(BEGIN)], text[text.index(END) + len(END) :]
    path.write_text(before + to_readme(document) + after, encoding="utf-8")


def _machine(document: Mapping[str, Any]) -> str:
    machine, taken = document["machine"], document["settings"]["taken"][:10]
    kind = f" ({machine['processor_kind']})" if machine.get("processor_kind") else ""
    return f"Measured {taken} on {machine['processor']}{kind}, {machine['cores']} cores, Python {machine['python']}"


def _conditions(document: Mapping[str, Any]) -> str:
    settings = document["settings"]
    tasks = settings["tasks"].values()
    if not tasks:
        return f"{_machine(document)}. No part of the run finished."
    loads = [task["load_before"] for task in tasks]
    minutes = sum(task["took_s"] for task in tasks) / 60
    form = "**short form** (`--short`: fewer cycles, wider intervals)" if settings["form"] == "short" else "full form"
    return (
        f"{_machine(document)}.\nThe run used the {form} and took {minutes:.0f} "
        f"min.\nThe one-minute load average before each of its parts was {min(loads):g} to {max(loads):g}; this "
        "includes the load of the part before."
    )
