"""The two strategies of docs/guides/models.md, run as they are written."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY

pytestmark = [pytest.mark.slow, pytest.mark.full]

FEATURES = """\
def features_of(closes):
    return closes[:, -1:] / closes[:, -2:-1] - 1


class Model:
    def predict(self, features):
        return 100 * features
"""
TRAIN = """\
import pathlib, pickle
from research.features import Model
pathlib.Path("research/trained/model.pkl").write_bytes(pickle.dumps(Model()))
"""


def python(folder: Path, *arguments: str) -> str:
    done = subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, encoding="utf-8")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("file", ["research/strategies/predictor.py", "refitted.py"])
def test_a_strategy_of_the_guide_trades_and_passes_the_trial(tmp_path: Path, file: str) -> None:
    guide = (REPOSITORY / "docs/guides/models.md").read_text(encoding="utf-8")
    files = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", guide, re.DOTALL))
    files |= {"research/__init__.py": "", "research/strategies/__init__.py": "", "research/features.py": FEATURES}
    for folder in ("strategies", "trained"):
        (tmp_path / "research" / folder).mkdir(parents=True)
    for name, text in files.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    python(tmp_path, "-c", TRAIN)

    script = str(Path(sys.executable).with_name("tradetui"))
    assert re.search(r"orders\s+[1-9]", python(tmp_path, script, "backtest", "--strategy", file, "--from=2022-01-01"))
    assert re.search(r"strategy\s+ok", python(tmp_path, script, "doctor", "--strategy", file))
