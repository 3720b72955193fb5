"""The theme that was chosen last is there again, and a terminal of 16 colours gets its own."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from textual.color import Color
from textual.theme import Theme

from tests.support.sessions.recording import record
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import settle
from tui.app import MonitorApp
from tui.cli.commands import main
from tui.cli.running import new_app
from tui.themes import CALM, LIGHT, SIXTEEN, THEMES, own_themes, remember, remembered


def monitor(file: Path) -> MonitorApp:
    session = FakeSession(seed=11, cycles=60)
    return MonitorApp(FakeClient(session), clock_ns=lambda: session.now_ns, tick_s=0.0, theme_file=file)


@pytest.mark.slow
def test_a_theme_is_remembered(tmp_path: Path) -> None:
    async def choose(name: str) -> None:
        app = monitor(tmp_path / "state" / "theme")
        async with app.run_test(size=(80, 24)) as pilot:
            app.theme = name
            await settle(app, pilot)

    asyncio.run(choose(LIGHT.name))
    assert monitor(tmp_path / "state" / "theme").theme == LIGHT.name
    asyncio.run(choose("nord"))
    assert monitor(tmp_path / "state" / "theme").theme == "nord", "Textual's own are remembered, too"


@pytest.mark.slow
def test_a_recording_is_shown_in_it_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    recording, shown = tmp_path / "recording.duckdb", []
    record(recording)
    remember(tmp_path / "theme", LIGHT.name)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.setattr("tui.cli.commands.must_have_terminal", lambda: None)
    monkeypatch.setattr("tui.cli.running.run_app", AsyncMock(side_effect=lambda app: shown.append(app.theme)))
    monkeypatch.setattr("sys.argv", ["tradetui", "replay", str(recording)])
    with pytest.raises(SystemExit) as ended:
        main()
    assert (ended.value.code, shown) == (0, [LIGHT.name])


@pytest.mark.parametrize("kept", ["no such theme", "", "\x1b[31m"])
def test_what_is_no_theme_is_passed_over(tmp_path: Path, kept: str) -> None:
    remember(tmp_path / "theme", kept)
    assert monitor(tmp_path / "theme").theme == CALM.name


def test_before_a_choice_the_terminal_decides(tmp_path: Path) -> None:
    file = tmp_path / "theme"
    assert remembered(file, "standard") == SIXTEEN.name
    assert remembered(file, "256") == remembered(file, "truecolor") == remembered(None, "standard") == CALM.name
    remember(file, LIGHT.name)
    assert remembered(file, "standard") == LIGHT.name


@pytest.mark.slow
def test_a_theme_of_ones_own_can_be_chosen_and_a_wrong_one_says_why(tmp_path: Path) -> None:
    folder = tmp_path / "themes"
    folder.mkdir()
    for name, text in {
        "sand": 'dark = false\naccent = "#2aa198"\nborder = "#93a1a1"',
        "typo": 'accnt = "#2aa198"',
        "worse": 'accent = "sea"',
        "worst": "accent =",
        "dusk": 'dark = "yes"',
    }.items():
        (folder / f"{name}.toml").write_text(text, encoding="utf-8")
    themes, problems = own_themes(folder)
    (sand,) = themes
    assert (sand.accent, sand.background, sand.variables["border"]) == ("#2aa198", LIGHT.background, "#93a1a1")
    assert len(problems) == 4
    for words in ("unknown colour 'accnt'", "'sea' is not a colour", "worst.toml: ", "must be true or false"):
        assert any(words in problem for problem in problems)

    async def chosen() -> str:
        app = monitor(tmp_path / "theme")
        async with app.run_test(size=(120, 40), notifications=True) as pilot:
            text = await settle(app, pilot)
            app.theme = "sand"
            await settle(app, pilot)
            return text

    assert "theme not loaded" in asyncio.run(chosen())
    assert monitor(tmp_path / "theme").theme == "sand"


def luminance(colour: str) -> float:
    """As WCAG 2 defines it."""
    linear = [c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in Color.parse(colour).normalized]
    return sum(share * c for share, c in zip((0.2126, 0.7152, 0.0722), linear, strict=True))


@pytest.mark.parametrize("theme", [theme for theme in THEMES if not theme.ansi], ids=lambda theme: theme.name)
def test_text_can_be_read_in_every_theme_of_our_own_colours(theme: Theme) -> None:
    """By WCAG: 4.5 to 1 between a colour of text and what it stands on."""
    for name in ("foreground", "accent", "success", "warning", "error", "secondary", "primary"):
        dark, light = sorted(luminance(str(colour)) for colour in (getattr(theme, name), theme.background))
        assert (light + 0.05) / (dark + 0.05) >= 4.5, name


@pytest.mark.parametrize(("variable", "colours"), [("STY", "256"), ("TMUX", "truecolor")])
def test_gnu_screen_gets_no_24_bit_colours(monkeypatch, variable, colours):
    monkeypatch.delenv("STY", raising=False)
    monkeypatch.setenv(variable, "4242.pts-1.host")
    monkeypatch.setenv("TERM", "screen.xterm-256color")
    monkeypatch.setenv("COLORTERM", "truecolor")
    assert new_app(FakeClient()).console.color_system == colours
