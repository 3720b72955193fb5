"""Decides which remembered values of earlier sessions a new session starts with, and says so. No I/O."""

from __future__ import annotations

import reprlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from core.model.state.remembered import RememberedValues
from core.model.state.remembered_codec import RememberedError, decode_values, encode_values
from core.model.text.plain_text import without_controls
from core.orders.takeover.inheritance import Inheritance, Legacy
from core.session.strategy_source import strategy_sources

_VALUE_CHARACTERS_MAX: Final = 60


def carry_values(
    inheritance: Inheritance, declared: Mapping[str, Collection[str]], *, symbols: Sequence[str], first_close_ms: int
) -> RememberedValues:
    """Return the values with which a session starts, and add the notices to `inheritance`.

    `declared` has the names that each strategy remembers, by its label. A strategy that is missing there has failed to
    load. It gets all its values, so that they reach the session in which it works again. On a recording,
    `first_close_ms` is 0.
    """
    labels = [source.label for source in strategy_sources(inheritance.settings.strategy)]
    latest: dict[str, bytes] = {}
    before_first_bar: dict[str, bytes] = {}
    for legacy in inheritance.legacies:
        for earlier_label, data in legacy.remembered.latest.items():
            label = labels[0] if len(labels) == legacy.strategies == 1 else earlier_label
            why_not = ""
            if label not in labels:
                why_not = f"this session has no strategy called {label}"
            elif label in latest:
                why_not = "a later session has passed on its own values"
            values = _decoded(inheritance, legacy, data)
            names = () if why_not else declared.get(label, values)
            if dropped := [name for name in values if name not in names]:
                why_not = why_not or f"{label} declares no such attribute"
                inheritance.warn(f"dropping the remembered {_named(dropped)} of session {legacy.name}: {why_not}")
            if kept := {name: value for name, value in values.items() if name in names}:
                latest[label] = encode_values(kept)
                _announce(inheritance, legacy, label, kept, has_same_rows=legacy.symbols == tuple(symbols))
                # A session that starts just after a close decides that bar again, and must not count it twice.
                if legacy.remembered_ms == first_close_ms > 0:
                    before_first_bar[label] = legacy.remembered.previous.get(earlier_label, b"")
    if before_first_bar:
        return RememberedValues(latest, previous=latest | before_first_bar, step=0)
    return RememberedValues(latest)


def _decoded(inheritance: Inheritance, legacy: Legacy, data: bytes) -> dict[str, object]:
    try:
        return decode_values(data)
    except RememberedError:
        inheritance.warn(f"dropping remembered values of session {legacy.name}, because they cannot be read")
        return {}


def _announce(
    inheritance: Inheritance, legacy: Legacy, label: str, values: Mapping[str, object], *, has_same_rows: bool
) -> None:
    listed = ", ".join(f"{_named([name])} = {_shown(value)}" for name, value in values.items())
    inheritance.note(
        f"{label} continues with what it remembered in session {legacy.name}: {listed}; to begin afresh, rename the "
        "attribute"
    )
    if not has_same_rows:
        inheritance.warn(
            f"session {legacy.name} had other symbols, or another order of them; if {label} remembers a value for each "
            "row of the market, stop this swarm and rename that attribute"
        )


def _named(names: Collection[str]) -> str:
    return without_controls(", ".join(f"`{name}`" for name in names))


def _shown(value: object) -> str:
    shortener = reprlib.Repr()
    shortener.maxother = _VALUE_CHARACTERS_MAX
    return without_controls(" ".join(shortener.repr(value).split()))
