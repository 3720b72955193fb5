"""Noticing the loss of a session's folder."""

import shutil

from core.session.settings import Settings
from core.session.store.presence import FolderWatch
from tests.support.processes.registered import stored_session


def test_only_the_original_folder_counts(tmp_path):
    session = stored_session(Settings(), tmp_path / "desk")
    watch = FolderWatch(session)
    moved = session.directory.rename(tmp_path / "moved")
    assert watch.is_lost()
    shutil.copytree(moved, session.directory)
    assert watch.is_lost()
    shutil.rmtree(session.directory)
    moved.rename(session.directory)
    assert not watch.is_lost()


def test_an_emptied_folder_is_lost_but_an_editor_may_replace_the_settings(tmp_path):
    session = stored_session(Settings(), tmp_path / "desk")
    watch = FolderWatch(session)
    session.settings_file.unlink()
    assert not watch.is_lost()
    session.roster_file.unlink()
    assert watch.is_lost()
