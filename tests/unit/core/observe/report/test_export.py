"""The page that `e` writes links to every other file, and the session's report shows the same functions."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from core.observe.analysis.results.table import Results
from core.observe.client.profile.gathered import summary_of
from core.observe.report.export import finish_export, stored_functions
from core.observe.report.layout import Document, to_markdown
from core.session.store import Session
from core.timing.stacks import flame_of_session
from tests.support.cycle_profile import write_profile
from tests.support.sessions.traced import slow
from tests.support.tui.fixtures import FakeSession

STACKS_MS = {"orders;gateway;check guard.py:7": 3, "orders;gateway;[disk]": 7}


def test_the_page_names_the_bottleneck_and_the_top_function_and_links_to_every_file(tmp_path):
    write_profile(tmp_path, STACKS_MS, not_sampled={"node-3": "refused"})
    for name in ("profile.html", "trace.json"):
        (tmp_path / name).touch()
    samples = (tmp_path / "profile.pyisession").read_bytes()
    snapshot = FakeSession(cycles=20).snapshot()
    profile = flame_of_session(samples)
    finish_export(tmp_path, snapshot, Results(), profile=profile, summary=summary_of(samples), with_slow_cycles=False)
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert all(
        text in page for text in ("The bottleneck is", 'class="flame"', "guard.py:7", "30.0%", "Not sampled: node-3")
    )
    assert {"report.html", *re.findall(r'href="([^"]+)"', page)} == {path.name for path in tmp_path.iterdir()}


@pytest.mark.parametrize(
    ("has_trace", "is_asked", "is_written"), [(True, False, False), (True, True, True), (False, False, True)]
)
def test_the_slow_cycles_are_added_on_request_or_as_the_only_trace(tmp_path, has_trace, is_asked, is_written):
    if has_trace:
        (tmp_path / "trace.json").touch()
    snapshot = replace(FakeSession(cycles=20).snapshot(), traced=(slow(20),))
    finish_export(tmp_path, snapshot, Results(), profile=None, summary=None, with_slow_cycles=is_asked)
    assert (tmp_path / "slow_cycles.json").exists() == is_written


def test_a_sessions_report_has_the_functions_of_its_latest_profile(tmp_path):
    def text() -> str:
        section = stored_functions(Session(tmp_path), FakeSession(cycles=1).snapshot().loop)
        return "" if section is None else to_markdown(Document("", "", (section,)))

    assert text() == ""
    write_profile(tmp_path, STACKS_MS)
    assert "| orders | gateway | \\[disk\\] | 70.0% |" in text()
    assert "30.0%" in text()
    (tmp_path / "profile.pyisession").write_text("{", encoding="utf-8")
    assert "cannot be read" in text()
