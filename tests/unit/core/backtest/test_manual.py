"""The examples of "Coming from another backtester" in docs/guides/backtest.md, run with the commands that it gives."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.support.command_line import said
from tests.support.paths import REPOSITORY

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("number", [0, 1], ids=["signal", "weights"])
def test_an_example_gives_the_result_that_the_page_states(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, number: int
) -> None:
    page = (REPOSITORY / "docs/guides/backtest.md").read_text(encoding="utf-8")
    section = page.partition("\n## Coming from another backtester\n")[2].partition("\n## ")[0]
    source = re.findall(r"```python\n(.*?)```", section, re.DOTALL)[number]
    command, stated = re.findall(r"^tradetui (.*?) +# (.*)$", section, re.MULTILINE)[number]
    words = command.split()
    monkeypatch.chdir(tmp_path)
    Path(words[words.index("--strategy") + 1]).write_text(source, encoding="utf-8")
    assert said(capsys, monkeypatch, *words, "--json", "r.json")[0] == 0
    result = json.loads(Path("r.json").read_text(encoding="utf-8"))
    assert stated == f"returns {100 * result['return']:+.0f} %"
    assert result["warnings"] == []
