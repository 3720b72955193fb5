"""What an invitation reveals of the user's files, and to whom."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from core.commands.hosts.founding import init_swarm, invite
from core.runtime.hosts.invitation import decode_invitation
from core.runtime.session import Session
from core.runtime.settings import load_settings
from tests.support.market.in_turn import STRATEGY, flat_market
from tests.support.processes.joined_hosts import Run

pytestmark = pytest.mark.slow

KEY = "Made0Up1" * 8
MODEL = """\
from pathlib import Path
import broker
from tradetui import Strategy
DATA = Path(__file__).parent / "data"
class Model(Strategy):
    def start(self, market):
        self.size = float((DATA / "size.txt").read_text())
    def signals(self, market):
        return [self.size] * len(market)
"""


def test_an_invitation_omits_keys_lists_its_files_and_names_unused_data(on: Run, tmp_path: Path) -> None:
    (tmp_path / "bot/data").mkdir(parents=True)
    files = {"model.py": MODEL, "broker.py": f"LOGIN = ('{KEY}',)", "data/size.txt": "0.1", "data/diary.txt": ""}
    for name, text in files.items():
        (tmp_path / "bot" / name).write_text(text, encoding="utf-8")
    assert (
        "not used in the trial: data/diary.txt" in on("desk", "init", "--strategy", str(tmp_path / "bot/model.py"))[2]
    )
    file = tmp_path / "invitation"
    told = on("desk", "invite", "--output", str(file))[2]
    assert KEY.encode() not in file.read_bytes()
    invitation, _ = decode_invitation(file.read_bytes())
    assert "strategy/data/size.txt" in invitation.files
    assert f"holds a key: {', '.join(invitation.files)} " in told
    assert "did not use in its trial: data/diary.txt;" in told
    assert "strategy/broker.py holds a secret and is left out" in told


@pytest.mark.parametrize("output", ["new file", "existing file", "redirection"])
def test_only_the_owner_can_read_an_invitation_with_a_strategy(on: Run, tmp_path: Path, output: str) -> None:
    (tmp_path / "mine.py").write_text(f"{STRATEGY}\nLOGIN = '{KEY}'\n", encoding="utf-8")
    session = init_swarm(load_settings(strategy=str(tmp_path / "mine.py")), tmp_path / "operator")
    words = "invite", "--session", str(session.directory)
    file = tmp_path / "invitation"
    if output != "new file":
        file.touch()
        file.chmod(0o644)
    if output == "redirection":
        with file.open("w", encoding="utf-8") as opened, contextlib.redirect_stdout(opened):
            told = on("desk", *words)[2]
    else:
        told = on("desk", *words, "--output", str(file))[2]
    assert file.stat().st_mode & 0o777 == 0o600
    assert decode_invitation(file.read_bytes())[0].user_files() == ["strategy/mine.py"]
    assert "strategy/mine.py appears to contain a password or key" in told


def test_an_invitation_without_the_users_files_keeps_its_mode(on: Run, operator: Session, tmp_path: Path) -> None:
    file = tmp_path / "invitation"
    file.touch()
    file.chmod(0o644)
    assert on("desk", "invite", "--session", str(operator.directory), "--output", str(file))[0] == 0
    assert file.stat().st_mode & 0o777 == 0o644


def test_a_script_with_a_key_beside_the_prices_stays_out(tmp_path: Path) -> None:
    folder = tmp_path / "prices"
    folder.mkdir()
    prices = flat_market(folder)
    (folder / "download.py").write_text(f"Client('{KEY}')", encoding="utf-8")
    invitation, _, _ = invite(init_swarm(load_settings(data=str(folder)), tmp_path / "operator"))
    assert invitation.user_files() == [f"inputs/data/prices/{prices.name}"]
