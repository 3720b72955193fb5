"""Positions as bars around an axis, short to the left and long to the right, in the session's order of instruments."""

from __future__ import annotations

from functools import partial

from rich.cells import cell_len

from core.client.alerts import instruments_out
from core.formats import format_amount
from tui.figures import bar_scale, plain, shortened
from tui.view import View
from tui.widgets.orders.trading import PositionsPanel, figure_column, position_value, sign_style
from tui.widgets.panel import Part, Row, row_of


class PositionBarsPanel(PositionsPanel):
    def heading(self, view: View) -> str:
        return "Positions"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        snapshot, head = view.snapshot, self.table.head
        positions = snapshot.positions
        if len(positions) > height - 2:  # without the instruments that were never traded
            positions = tuple(row for row in positions if row.quantity or row.realised)
        if not positions:
            return [(Part("no position yet", "muted"),)]
        shown = self.table.show(positions, 1, height - 2)
        states = {each.symbol: f" {plain(each.state)}" for each in instruments_out(snapshot)}
        longest = max(cell_len(plain(row.instrument) + states.get(row.instrument, "")) for row in positions)
        name_cells = min(width // 3, longest)
        amount = partial(format_amount, account=snapshot.equity, signed=True, brief=True)
        values = figure_column("value", 9, (amount(position_value(row)) for row in shown))
        profits = figure_column("profit", 9, (amount(row.realised + row.unrealised) for row in shown))
        room = width - name_cells - 3 - len(profits[0])
        values = values if room - len(values[0]) >= 12 else [""] * len(values)
        half = max(1, (room - len(values[0])) // 2)
        scale = bar_scale(max(abs(position_value(row)) for row in positions))
        out: list[Row] = [(
            head("instrument", " " * (name_cells + 1)), head("value", values[0]),
            Part(f" {'short':>{half}.{half}}│{'long':<{half}.{half}}", "muted"), head("profit", profits[0]),
        )]  # fmt: skip
        for row, value, gain in zip(shown, values[1:], profits[1:], strict=True):
            state, is_chosen = states.get(row.instrument, ""), row.instrument == view.instrument
            name = shortened(plain(row.instrument), max(1, name_cells - len(state))).rstrip() + state
            style = "warning" if state else "strong" if is_chosen else "plain" if row.quantity else "muted"
            out.append((
                Part(("›" if is_chosen else " ") + shortened(name, name_cells), style),
                Part(f"{value} ", "plain" if row.quantity else "muted"),
                *position_bar(position_value(row) / scale, half), Part(gain, sign_style(row.realised + row.unrealised)),
            ))  # fmt: skip
        hidden = len(self.table.rows) - len(shown)
        more = Part(f" {hidden:,} more" if hidden else "", "strong")
        short, long = (sum(max(0.0, side * position_value(row)) for row in positions) for side in (-1, 1))
        shares = (
            f"short {short / snapshot.equity:.0%}, long {long / snapshot.equity:.0%}" if snapshot.equity > 0 else ""
        )
        return [*out, row_of((Part(shares + " of equity" * (width >= 42 and bool(shares)), "muted"),), (more,), width)]


def position_bar(share: float, half: int) -> Row:
    """Draw `share`, from -1 to 1, in `half` cells on each side of an axis. Any position gets at least half a cell."""
    full, rest = divmod(max(1, round(abs(share) * 2 * half)) if share else 0, 2)
    short, long = ("▪" * rest + "■" * full, "") if share < 0 else ("", "■" * full + "▪" * rest)
    return Part(short.rjust(half), "inside"), Part("│", "muted"), Part(long.ljust(half), "own")
