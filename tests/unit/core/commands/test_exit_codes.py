"""Which exceptions end a command with a message, and with which exit code."""

from __future__ import annotations

import builtins
import io
import re

import pytest
from rich.console import Console

from core.commands.exit_codes import EXIT_CODES, report_failure
from core.lab.bench.worker import ClusterError
from core.observe.client.link import UnreachableError
from core.session.settings import ConfigError
from tests.support.paths import REPOSITORY


@pytest.mark.parametrize(("kind", "code"), [(ConfigError, 2), (UnreachableError, 2), (OSError, 2), (ClusterError, 1)])
def test_a_known_exception_is_printed_in_one_line(kind, code):
    output = io.StringIO()
    assert report_failure(kind("the reason"), Console(file=output)) == code
    assert output.getvalue() == "tradetui: the reason\n"


def test_any_other_exception_keeps_its_traceback():
    with pytest.raises(ValueError, match="a bug"):
        report_failure(ValueError("a bug"), Console(quiet=True))


def test_each_name_belongs_to_exactly_one_class():
    files = [file for package in ("core", "net", "tui") for file in (REPOSITORY / package).rglob("*.py")]
    classes = [name for file in files for name in re.findall(r"(?m)^class (\w+)", file.read_text(encoding="utf-8"))]
    classes += dir(builtins)
    assert [name for name in EXIT_CODES if classes.count(name) != 1] == []
