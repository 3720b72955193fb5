"""Note what the installed release reads from the named archives of `resumable/`. See README.md."""

from __future__ import annotations

import json
import os
import sys
import tarfile
import tempfile
from contextlib import chdir
from pathlib import Path

from core.session.store import Session

from .sessions import read_figures
from .workloads import require_installed
from .write_resumable import FOLDER, SESSION

FIGURES = FOLDER / "figures.json"


def main(names: list[str]) -> None:
    figures = json.loads(FIGURES.read_text(encoding="utf-8"))
    for name in names:
        with tempfile.TemporaryDirectory(prefix="tradetui-") as folder, chdir(folder):
            os.environ["TRADETUI_HOME"] = f"{folder}/home"
            with tarfile.open(FOLDER / f"{name}.tar.xz") as archive:
                archive.extractall(filter="data")
            session = Session(Path(folder, SESSION).resolve())
            # A crash loses the last seconds of the recording, which leaves too few cycles for a report.
            has_crashed = session.read_swarm().phase != "stopped"
            figures[name] = read_figures(session, has_report=not has_crashed)
        FIGURES.write_text(json.dumps(dict(sorted(figures.items())), indent=2) + "\n", encoding="utf-8")


if __name__ == "__main__":
    require_installed(sys.argv[1])
    main(sys.argv[2:])
