"""What an invitation reveals of the user's files, and to whom."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from pathlib import Path

import pytest

from core.commands.hosts.admitting import admit
from core.commands.hosts.founding import init_swarm, invite
from core.commands.hosts.joining import accept
from core.session.hosts.invitation import decode_invitation
from core.session.settings import load_settings
from core.session.store import Session, SessionError
from tests.support.market.in_turn import flat_market
from tests.support.processes.joined_hosts import FOUNDERS, Run, found_swarm, free_address, join, quiet

pytestmark = pytest.mark.slow

KEY = "made up words"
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


FILES = {
    "model.py": f"{MODEL}# {KEY}\n",
    "broker.py": f"LOGIN = '{KEY}'",
    "data/size.txt": "0.1",
    "data/diary.txt": KEY,
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "bot/data").mkdir(parents=True)
    for name, text in FILES.items():
        (tmp_path / "bot" / name).write_text(text, encoding="utf-8")
    return tmp_path / "bot"


def test_a_node_joins_only_with_its_own_equal_copy_of_the_strategy(
    on: Run, project: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "invitation"
    on("desk", "init", "fund", "--strategy", str(project / "model.py"))
    told = on("desk", "invite", "--output", str(file))[2]
    assert KEY.encode() not in file.read_bytes()
    assert f"its own copy of the strategy's files: {', '.join(sorted(FILES))}" in told

    monkeypatch.chdir(shutil.copytree(project, tmp_path / "deployed"))
    Path("broker.py").unlink()
    Path("data/size.txt").write_text("0.2", encoding="utf-8")
    words = "join", str(file), "--role", "node", "--address", free_address()
    code, request, refusal = on("host", *words)
    assert (code, request) == (2, "")
    assert "(missing: broker.py; different: data/size.txt)" in refusal
    copy = tmp_path / "host/sessions/fund/strategy"
    assert not copy.parent.exists()

    assert on("host", *words, "--project", str(project))[0] == 0
    assert {name: (copy / name).read_text(encoding="utf-8") for name in FILES} == FILES
    assert copy.stat().st_mode & 0o777 == 0o700
    assert on("host", "join", str(file), "--role", "recorder")[0] == 0, "a host keeps its files"


def test_an_operator_without_the_strategy_invites_a_node(project: Path, tmp_path: Path) -> None:
    operator = init_swarm(load_settings(strategy=str(project / "model.py")), tmp_path / "operator")
    spare = Session(tmp_path / "spare")
    asyncio.run(admit(operator, join(operator, spare, "operator"), "", 0, quiet))
    asyncio.run(found_swarm(operator, FOUNDERS))
    accept(spare, *decode_invitation(invite(operator)[1]), "", {}, quiet)
    assert not list(spare.directory.rglob("*.py"))
    assert invite(spare)[0].strategy == invite(operator)[0].strategy
    with pytest.raises(SessionError, match=r"missing: broker\.py"):
        accept(spare, *decode_invitation(invite(spare)[1]), "node", {}, quiet, project=tmp_path)


def test_an_invitation_of_an_earlier_release_is_refused_with_the_remedy() -> None:
    with pytest.raises(SessionError, match="install the same tradetui"):
        decode_invitation(b"tradetui invitation 1\n")


@pytest.mark.parametrize("output", ["new file", "existing file", "redirection"])
def test_only_the_owner_can_read_an_invitation(on: Run, operator: Session, tmp_path: Path, output: str) -> None:
    words = "invite", "--session", str(operator.directory)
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
    assert "keep the invitation private: whoever has it can read the settings" in told


def test_other_files_beside_the_prices_stay_out(tmp_path: Path) -> None:
    folder = tmp_path / "prices"
    folder.mkdir()
    prices = flat_market(folder)
    (folder / "download.py").write_text(f"Client('{KEY}')", encoding="utf-8")
    invitation, _, _ = invite(init_swarm(load_settings(data=str(folder)), tmp_path / "operator"))
    assert [path for path in invitation.files if path.startswith("inputs/")] == [f"inputs/data/prices/{prices.name}"]
