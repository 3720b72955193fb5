"""What `tradetui tune` refuses before it starts a swarm."""

import pytest

from tui.cli.commands import main


@pytest.mark.parametrize(
    ("flags", "reason"),
    [(["--venue-address", "ws://127.0.0.1:9"], "outside venue"), (["--html", "missing/tuned.html"], "no folder")],
)
def test_an_outside_venue_and_an_unwritable_file_are_refused(flags, reason, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["tradetui", "tune", *flags])
    with pytest.raises(SystemExit, match="2"):
        main()
    assert reason in " ".join(capsys.readouterr().err.split())
    assert not list(tmp_path.rglob("session.toml"))
