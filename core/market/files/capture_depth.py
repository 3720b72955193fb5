"""Orders the updates in a capture's depth file, and checks the update ids and the resulting books."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.depth import BookState, DepthEvents
from core.market.files.limits import CELLS_PER_ROW_MAX
from core.market.files.table import Table, first_true

FIRST_UPDATE_ID: Final = "first_u"
"""Optional column with an update's first id (Binance's `U`). Without this column, missing updates are detected only if
they cause a crossed book."""


def depth_events(table: Table, tick_size: float, lot_size: float, ts_ns: NDArray[np.int64]) -> DepthEvents:
    """Sort one symbol's depth rows into the order in which they are applied.

    `ts_ns` (int64 [steps]) holds the end time of each row. Raises MarketDataError if there is no snapshot, if update
    ids decrease or have a gap, if an update sets a level twice, or if a book is crossed.
    """
    _check_update_ids(table)
    row, resets = _application_order(table)
    if FIRST_UPDATE_ID in table.columns:
        _check_no_gap(table, row)
    # An update received before its snapshot takes effect when the snapshot arrives.
    effective_ns = np.maximum.accumulate(table["ts_ns"][row])
    prices, level = np.unique(table.units("px", tick_size)[row], return_inverse=True)
    cell = table["side"][row] * len(prices) + level
    events = DepthEvents(
        prices=prices,
        cell=cell.astype(np.int64),
        lots=table.lots("qty", lot_size)[row],
        resets=resets,
        ends=np.searchsorted(effective_ns, ts_ns, side="left").astype(np.int64),
    )
    _check_books(events, table, row, tick_size)
    return events


def _check_update_ids(table: Table) -> None:
    """Check that a snapshot exists, that update and snapshot ids never decrease, and that no id sets a level twice."""
    for snapshot in (0, 1):
        rows = np.flatnonzero(table["snap"] == snapshot)
        ids = table["u"][rows]
        found = first_true(ids[1:] < ids[:-1])
        if found is not None:
            repeated = bool(np.any(ids[: found + 1] == ids[found + 1]))
            what = f"duplicate update id {ids[found + 1]}" if repeated else f"update id {ids[found + 1]} goes back"
            remedy = "Remove the repeated rows" if repeated else "Sort the file as it was received"
            table.refuse(int(rows[found + 1]), "u", what, remedy)
    if not np.any(table["snap"] == 1):
        table.refuse(0, "snap", "no row is part of a snapshot (snap = 1), so the book is unknown", "Record a snapshot")
    keys = (table["u"], table["side"], table["px"], table["snap"])
    order = np.lexsort(keys)
    same = np.ones(len(table) - 1, dtype=np.bool_)
    for key in keys:
        same &= key[order[1:]] == key[order[:-1]]
    if np.any(same):
        later = int(order[1:][same].min())
        problem = f"duplicate update id {table['u'][later]}: it sets the same level twice"
        table.refuse(later, "u", problem, "Remove one of the rows")


def _application_order(table: Table) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the file's row indices in application order, and the positions in that order at which snapshots start.

    A snapshot is a run of consecutive snapshot rows. Updates received before the first snapshot are applied after it.
    """
    snap = table["snap"] == 1
    starts = np.flatnonzero(snap & ~np.concatenate(([False], snap[:-1])))
    stops = np.flatnonzero(snap & ~np.concatenate((snap[1:], [False]))) + 1
    updates = np.flatnonzero(~snap)
    update_ids = table["u"][updates]
    pieces: list[NDArray[np.int64]] = []
    resets: list[int] = []
    length = 0
    for index, (start, stop) in enumerate(zip(starts, stops, strict=True)):
        following = int(starts[index + 1]) if index + 1 < len(starts) else len(snap)
        newer = np.searchsorted(update_ids, table["u"][start], side="right")
        piece = np.concatenate((np.arange(start, stop), updates[newer : np.searchsorted(updates, following)]))
        resets.append(length)
        pieces.append(piece)
        length += len(piece)
        if length > CELLS_PER_ROW_MAX * len(table):
            problem = f"the snapshots are so stale that each update would be applied over {CELLS_PER_ROW_MAX} times"
            table.refuse(int(start), "u", problem, "Remove the stale snapshots")
    return np.concatenate(pieces), np.array(resets, dtype=np.int64)


def _check_no_gap(table: Table, row: NDArray[np.int64]) -> None:
    """Check that each update's first id is at most one more than the last id of the preceding update or snapshot."""
    reached = table["u"][row[:-1]]
    later = row[1:]
    starts = (table["snap"][later] == 0) & (table["u"][later] != reached)
    found = first_true(starts & (table[FIRST_UPDATE_ID][later] > reached + 1))
    if found is not None:
        first = table[FIRST_UPDATE_ID][later[found]]
        problem = f"gap in the update ids: {reached[found]} is followed by {first}"
        table.refuse(int(later[found]), FIRST_UPDATE_ID, problem, "Record again, or add a snapshot after the gap")


def _check_books(events: DepthEvents, table: Table, row: NDArray[np.int64], tick_size: float) -> None:
    """Replay all events once, and refuse a crossed book. `row` holds the index of each event in `table`."""
    update_ids = table["u"][row]
    group_ends = np.flatnonzero(np.diff(update_ids, append=update_ids[-1] + 1)) + 1
    state = BookState(events)
    best = np.empty((len(group_ends), 2), dtype=np.int64)
    for group, end in enumerate(group_ends.tolist()):
        state.apply_to(end)
        best[group] = state.best()
    crossed = first_true((best[:, 0] >= best[:, 1]) & (best[:, 1] > 0))
    if crossed is not None:
        bid, ask = (best[crossed] * tick_size).tolist()
        problem = f"the rebuilt book is crossed after this update: bid {bid:.10g} is not below ask {ask:.10g}"
        last = int(row[group_ends[crossed] - 1])
        table.refuse(last, "px", problem, "Updates before this row are missing or wrong; record them again")
