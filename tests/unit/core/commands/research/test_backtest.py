"""`tradetui backtest` as a user runs it: the summary, the three files, and refusals."""

from __future__ import annotations

import csv
import json
from pathlib import Path

import pytest

from tests.support.command_line import said
from tests.support.market.backtests import CROSS, day, write_walk
from tests.support.report_pages import must_be_one_page

pytestmark = pytest.mark.slow
COMMAND = ("backtest", "--strategy", "cross.py", "--data", "a.csv")
SYMBOL = "=1+<b>[red]"


@pytest.fixture(autouse=True)
def _folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("cross.py").write_text(CROSS, encoding="utf-8")
    write_walk(Path("a.csv"), symbol=SYMBOL)


def test_it_writes_the_same_files_twice(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    files = [Path("r.json"), Path("o.csv"), Path("r.html"), Path("t.csv")]
    words = (*COMMAND, "--from", day(50), "--fee-bps", "3", "--json", "r.json", "--orders", "o.csv", "--html", "r.html")
    words += ("--round-trips", "t.csv")
    code, out, _ = said(capsys, monkeypatch, *words)
    first = [file.read_text(encoding="utf-8") for file in files]
    assert (code, said(capsys, monkeypatch, *words)[:2]) == (0, (0, out))
    assert [file.read_text(encoding="utf-8") for file in files] == first
    result, orders, page = json.loads(first[0]), list(csv.DictReader(first[1].splitlines())), first[2]
    assert f"{day(50)} to {day(199)}" in out
    assert f"final equity\t{result['final_equity']:.2f}" in out
    assert result["orders"] == len(orders) > 2
    assert result["fees"] == pytest.approx(3e-4 * result["turnover"], rel=1e-3)
    assert {"max_drawdown", "sharpe"} < set(result)
    assert {"cut", "vetoed", "denied", "unfilled"} < set(result["changes"])
    assert [order["reason"] for order in orders].index("final close") == len(orders) - 1
    assert {order["instrument"] for order in orders} == {f"'{SYMBOL}"}
    assert ("<svg" in page, "&lt;b&gt;" in page, "<b>" in page) == (True, True, False)
    closes = [float(row["close"]) for row in csv.DictReader(Path("a.csv").read_text(encoding="utf-8").splitlines())]
    assert f"{closes[-1] / closes[50] - 1:+.2%} for buy and hold" in page
    assert result["buy_and_hold_return"] == pytest.approx(closes[-1] / closes[50] - 1)
    assert [row["instrument"] for row in csv.DictReader(first[3].splitlines())] == [f"'{SYMBOL}"] * result[
        "round_trips"
    ]


@pytest.mark.parametrize(
    ("signal", "expected"), [("0", "No round trip has ended."), ("-1", "and went bankrupt")], ids=["idle", "bankrupt"]
)
def test_the_page_tells_of_no_trades_and_of_a_bankruptcy(
    signal: str, expected: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    code = CROSS.replace("np.where(above, 1.0, 0.0), sizes=0.05", f"[{signal}], sizes=0.9")
    Path("cross.py").write_text(code, encoding="utf-8")
    rows = [f"{day(step)},AB,{100 * 1.1 ** max(0, step - 40):.2f}" for step in range(60)]
    Path("a.csv").write_text("\n".join(("date,symbol,close", *rows)), encoding="utf-8")
    _, _, error = said(capsys, monkeypatch, *COMMAND, "--account", "margin", "--html", "r.html")
    assert Path("r.html").exists(), error
    page = Path("r.html").read_text(encoding="utf-8")
    assert expected in page
    must_be_one_page(page)


def test_a_search_shows_both_periods(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    code, out, _ = said(capsys, monkeypatch, *COMMAND, "--grid", "fast=2:4,slow=10/500", "--processes", "1")
    assert code == 0
    assert f"The best 3 of 6 combinations from {day(30)} to {day(148)}" in out
    assert f"{day(149)} to {day(199)}" in out
    assert "3 of 6 combinations failed" in out


def test_it_shows_the_strategys_traceback(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    Path("cross.py").write_text(CROSS.replace("0.05", "{}['[red]']"), encoding="utf-8")
    code, _, errors = said(capsys, monkeypatch, *COMMAND)
    assert code == 2
    assert 'cross.py", line 12, in signals' in errors
    assert "sizes={}['[red]']" in errors


def test_it_says_when_the_data_ends_early(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    code, _, error = said(capsys, monkeypatch, *COMMAND, "--until", "2031-01-01")
    assert (code, f"the market data ends at {day(199)}, before the date given with --until" in error) == (0, True)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("backtest",), "needs --strategy FILE"),
        (("backtest", "--strategy", "none.py"), "none.py: No such file"),
        ((*COMMAND, "--orders", "a.csv"), "--orders a.csv would overwrite an input"),
        ((*COMMAND, "--json", "r", "--html", "r"), "--html r would overwrite the file of --json"),
        ((*COMMAND, "--orders", "no/o.csv"), "there is no folder no"),
        ((*COMMAND, "--processes", "2"), "add --grid"),
        ((*COMMAND, "--grid", ""), "--grid is empty"),
        ((*COMMAND, "--from", "2031-01-01"), "choose an earlier date"),
        (
            (*COMMAND, "--strategy-parameters", "slow=99"),
            f"stopped at {day(30)}: cross.py, line 11: the strategy reads 99 bars",
        ),
    ],
)
def test_bad_input_is_refused_with_its_cause(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...], message: str
) -> None:
    code, out, error = said(capsys, monkeypatch, *words)
    assert (code, out) == (2, "")
    assert message in error
