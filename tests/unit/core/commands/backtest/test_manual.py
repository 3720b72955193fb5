"""The guides' examples of backtests and indicators, run as they are written."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from core.commands.new import new_strategy
from core.public.tradetui import backtest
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


@pytest.mark.prove
@pytest.mark.peers
@pytest.mark.parametrize("place", ["guide", "template"])
def test_an_example_with_ta_lib_trades_without_a_warning(tmp_path: Path, place: str) -> None:
    pytest.importorskip("talib")
    file, _ = new_strategy("mine", tmp_path)
    source = file.read_text(encoding="utf-8").replace("# mean = ", "mean = ").replace("as np", "as np, talib")
    if place == "guide":
        page = (REPOSITORY / "docs/guides/strategy.md").read_text(encoding="utf-8")
        source = re.findall(r"```python\n(.*?)```", page.partition("\n## Indicators\n")[2], re.DOTALL)[0]
    file.write_text(source, encoding="utf-8")
    result = backtest(file, start="2022-01-01")
    assert result.orders > 100
    assert result["warnings"] == []
