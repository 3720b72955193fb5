"""`--fail-on-skip`, which the targets of `make prove` pass to pytest."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.support.paths import REPOSITORY

FILES = {
    "test_module.py": "import pytest\npytest.importorskip('no_such_module')\n",
    "test_cases.py": """
import pytest

@pytest.mark.skipif(True, reason="no browser")
def test_marked(): ...

def test_calling(): pytest.skip("no root")

def test_passing(): ...
""",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "code", "summary"),
    [((), 0, "1 passed, 3 skipped"), (("--fail-on-skip",), 1, "1 failed, 1 passed, 2 errors")],
)
def test_a_skipped_test_or_module_fails_with_its_reason(tmp_path, flags, code, summary):
    for name, source in FILES.items():
        (tmp_path / name).write_text(source, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-ra", "-p", "tests.conftest", "--continue-on-collection-errors"]
    command += ["--basetemp", tmp_path / "temporary"]  # Otherwise it would first delete the files of earlier runs.
    environment = os.environ | {"PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run([*command, *flags], cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert (done.returncode, summary in done.stdout) == (code, True), done.stdout
    assert [reason for reason in ("no_such_module", "no browser", "no root") if reason not in done.stdout] == []
