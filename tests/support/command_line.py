"""Runs the command line in this process and captures its output."""

from __future__ import annotations

import sys

import pytest

from tui.cli.commands import main


def said(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, *words: str) -> tuple[int, str, str]:
    """Exit code, standard output and standard error of `tradetui` with `words`."""
    monkeypatch.setattr(sys, "argv", ["tradetui", *words])
    with pytest.raises(SystemExit) as ended:
        main()
    captured = capsys.readouterr()
    return int(ended.value.code or 0), captured.out, captured.err
