"""Textual's bugs are fixed in every version, not only in those that get the speed-ups."""

import errno
import io
from unittest.mock import Mock

import pytest
from textual.drivers import linux_driver
from textual.drivers._writer_thread import MAX_QUEUED_WRITES, WriterThread
from textual.drivers.linux_driver import LinuxDriver
from textual.geometry import Region
from textual.widgets import OptionList

from tests.support.waiting import TIMEOUT_S
from tui import textual_mends


@pytest.fixture(autouse=True)
def unknown_version(monkeypatch):
    """Undo what earlier tests in this process have patched, and apply the workarounds for an unknown version."""
    monkeypatch.setattr(linux_driver, "WriterThread", WriterThread)
    monkeypatch.setattr(LinuxDriver, "_sigcont_application", textual_mends._sigcont_application)
    monkeypatch.setattr(OptionList, "_move_page", textual_mends._move_page)
    monkeypatch.setattr(OptionList, "_update_lines", textual_mends._update_lines)
    monkeypatch.setattr("core.session.process.libraries.version", lambda name: "99.0")
    textual_mends.mend_textual()


def test_a_terminal_that_is_gone_does_not_keep_the_monitor_from_ending():
    class Gone(io.StringIO):
        def write(self, text):
            raise OSError(errno.EIO, "the terminal is gone")

    writer = linux_driver.WriterThread(Gone())
    writer.start()
    for _ in range(3 * MAX_QUEUED_WRITES):
        writer._queue.put("a line", timeout=TIMEOUT_S)  # `write` would wait for ever.
    writer.stop()
    assert not writer.is_alive()


@pytest.mark.parametrize("has_terminal", [True, False])
def test_sigcont_resumes_the_screen_only_on_a_terminal(has_terminal, monkeypatch):
    monkeypatch.setattr("os.isatty", lambda _: has_terminal)
    driver = Mock()
    LinuxDriver._sigcont_application(driver)
    assert driver.resume_application_mode.called == has_terminal


def test_a_page_key_before_the_first_layout_moves_nothing():
    options = OptionList("dark", "light")
    options.highlighted = 0
    options.action_page_down()
    assert options.highlighted == 0


def test_a_list_without_room_for_text_is_not_laid_out(monkeypatch):
    monkeypatch.setattr(OptionList, "scrollable_content_region", Region(0, 0, 1, 5))
    options = OptionList("dark", "light")
    options._update_lines()
    assert not options._index_to_line
