"""A trader's report leads with the ledger, and gives the same figures as `tradetui pnl`."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest

from core.session.store import Session
from tests.support.command_line import said
from tests.support.paths import RELEASED
from tests.support.report_pages import must_be_one_page, words_of
from tests.support.sessions.pnl import pnl_json
from tests.support.sessions.stored import unpack

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


def released(name: str, folder: Path) -> Session:
    with tarfile.open(RELEASED / f"{name}.tar.xz") as archive:
        archive.extractall(folder / "session", filter="data")
    return Session(folder / "session")


@pytest.mark.parametrize(
    ("name", "open_session", "sessions"), [("0.7-strategy", released, 1), ("0.7-chain", unpack, 2)], ids=["one", "two"]
)
def test_report_and_pnl_give_the_same_figures(name, open_session, sessions, tmp_path, capsys, monkeypatch):
    session = open_session(name, tmp_path)
    code, _, _ = said(capsys, monkeypatch, "report", str(session.directory), "--html", "r.html", "--json", "r.json")
    assert code == 0
    page = Path("r.html").read_text(encoding="utf-8")
    must_be_one_page(page)
    shown = " ".join(words_of(page.partition("<details")[0]))
    pnl = pnl_json(session)
    assert len(pnl["sessions"]) == sessions
    result = f"{abs(pnl['profit']):,.2f}: {pnl['return']:+.2%}, against {pnl['buy_and_hold_return']:+.2%} for buy"
    assert shown.index(result) < shown.index("Where the cycle's time goes")
    assert f"final equity {pnl['final_equity']:,.2f} " in shown
    assert f"largest drawdown {pnl['max_drawdown']:.2%} fees {pnl['fees']:,.2f} " in shown
    trips = f"round trips won {pnl['winning_round_trips']} of {pnl['round_trips']} "
    assert (trips if pnl["round_trips"] else "No round trip has ended.") in shown
    bot = json.loads(Path("r.json").read_text(encoding="utf-8"))["bot"]
    assert all(bot[field] == pnl[field] for field in bot.keys() - {"sessions", "complete"})


def test_a_session_with_too_few_cycles_to_time_still_gets_its_result(tmp_path, capsys, monkeypatch):
    session = released("0.7-stops", tmp_path)
    code, _, _ = said(capsys, monkeypatch, "report", str(session.directory), "--md", "r.md")
    text = Path("r.md").read_text(encoding="utf-8")
    assert code == 0
    assert f"**The strategy lost {-pnl_json(session)['profit']:,.2f}:" in text
    assert "calm.py on binance:AAPL,KO, at an outside venue." in text
    assert "cannot be timed" in text
    code, _, error = said(capsys, monkeypatch, "report", str(session.directory), "--toggles", "optimised")
    assert (code, "a report needs 20" in error) == (2, True)
