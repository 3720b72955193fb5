"""Write small sessions with an installed release, and note what that release reads from them.

Run it with the release's interpreter: `python sessions.py 0.2` writes `0.2-NAME.tar.xz` and `0.2.json` here.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from core.client.recorder import recording_file
from core.client.recording import SessionRecording
from core.report.node_book import replay_node
from core.runtime.session import Session
from core.state.snapshot import take_snapshot

TRADETUI = str(Path(sys.executable).with_name("tradetui"))
STRATEGY = """import numpy as np

from tradetui import Market, Strategy, parameter


class Trend(Strategy):
    steps = parameter(3, low=2, high=50)

    def signals(self, market: Market) -> np.ndarray:
        return np.where(market.closes[:, -1] >= market.closes[:, -self.steps], 1.0, -1.0)
"""


def log_summary(session: Session) -> dict[str, Any]:
    """Replay the log of node 0, and describe the resulting state."""
    state = replay_node(session, 0).state
    return {
        "entries": state.applied_index,
        "state_hash": state.state_hash().hex(),
        "snapshot_sha256": hashlib.sha256(take_snapshot(state)).hexdigest(),
    }


def files_summary(session: Session) -> dict[str, Any]:
    """Describe the recording, the events, the market and the strategies of a session."""
    recording = SessionRecording(recording_file(session), read_only=True)
    try:
        end = recording.snapshot(recording.span_ns()[1], 1_000, 1_000, 1_000)
    finally:
        recording.close()
    return {
        "recorded": {
            "cycles": len(end.cycles),
            "orders": len(end.orders),
            "events": len(end.events),
            "equity": end.equity,
        },
        "events": len(session.read_events()[0]),
        "market": session.settings().market,
        "strategies": len(session.strategies()),
    }


def _tradetui(*words: str) -> str:
    return subprocess.run([TRADETUI, *words], check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def _run(name: str, *words: str) -> None:
    _tradetui("run", "--cycles", "12", "--toggles", "optimised", "--session", name, *words)


def _run_live(name: str) -> None:
    command = [TRADETUI, "exchange", "--bar", "1s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as exchange:
        try:
            address = next(
                found[0] for line in exchange.stdout if (found := re.search(r"http://127\.0\.0\.1:\d+", line))
            )
            _run(name, "--market", "binance:AAPL,KO", "--market-address", address)
        finally:
            exchange.terminate()


def _packed(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Leave out the processes' output, TLS tickets, and all keys but the one that replaying node 0 needs."""
    is_other_key = member.name.startswith("./keys/") and member.name != "./keys/node-0.key"
    if member.name == "./log" or member.name.endswith("/tickets") or is_other_key:
        return None
    return member.replace(uid=0, gid=0, uname="", gname="", deep=False)


def main(release: str) -> None:
    target, expected = Path(__file__).resolve().parent, {}
    with tempfile.TemporaryDirectory(prefix="tradetui-") as folder:
        os.chdir(folder)
        os.environ["TRADETUI_HOME"] = f"{folder}/home"
        Path("trend.py").write_text(STRATEGY, encoding="utf-8")
        _run("recorded")
        _run("strategy", "--strategy", "trend.py")
        _run_live("live")
        for name in ("recorded", "strategy", "live"):
            session = Session(Path(folder, name))
            equity = re.search(r"equity ([\d,.]+), profit", _tradetui("pnl", name))[1]
            expected[name] = log_summary(session) | {"equity": equity, "files": files_summary(session)}
            with tarfile.open(target / f"{release}-{name}.tar.xz", "w:xz") as archive:
                archive.add(session.directory, ".", filter=_packed)
    (target / f"{release}.json").write_text(json.dumps(expected, indent=2) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main(sys.argv[1])
