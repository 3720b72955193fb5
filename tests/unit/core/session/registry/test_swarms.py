"""Which swarms are known, and which of them count as running."""

import shutil

import pytest

from core.session.process.module_command import KEY_VARIABLE
from core.session.registry import index
from core.session.registry.account import account_of
from core.session.registry.account_keys import same_account
from core.session.registry.index import index_folder, read_entries, register, register_or_warn
from core.session.registry.swarms import Activity, active_swarms, known_swarms
from core.session.settings import Settings
from core.session.store import SupervisorStatus, sessions_root
from core.session.store.use import in_use
from tests.support.processes.registered import account_settings, idle_member, idle_process, stored_session


@pytest.fixture
def session(tmp_path):
    return stored_session(account_settings(tmp_path), tmp_path / "desk")


def test_a_stopped_session_elsewhere_is_known_without_its_key_being_stored(session):
    register(session)
    (swarm,) = known_swarms()
    assert (swarm.session, swarm.symbols, swarm.activity) == (session, ("AAAUSDT",), Activity.STOPPED)
    assert same_account(swarm.account, account_of(session.settings(), {}))
    (file,) = index_folder().iterdir()
    assert "first-key" not in file.read_text()
    assert "the-secret" not in file.read_text()


def test_a_session_in_the_home_is_known_despite_a_damaged_entry(tmp_path):
    session = stored_session(account_settings(tmp_path), sessions_root() / "old")
    register(session)
    next(index_folder().iterdir()).write_text('{"directory": 7')
    (swarm,) = known_swarms()
    assert swarm.name == "old"
    assert same_account(swarm.account, account_of(session.settings(), {}))


def test_a_new_session_in_the_same_folder_does_not_inherit_the_entry(session):
    register(session)
    shutil.rmtree(session.directory)
    stored_session(Settings(), session.directory)
    assert [swarm.account for swarm in known_swarms()] == [None]


def test_a_reused_process_id_is_not_a_running_swarm(session):
    with idle_process("attach", session.directory) as other:
        register(session, other.pid)
        session.write_swarm(SupervisorStatus(other.pid, 1, "running", True))
        assert active_swarms() == []


def test_a_member_is_found_without_supervisor_folder_or_home(tmp_path):
    with idle_member(tmp_path / "gone") as member:
        (swarm,) = active_swarms()
    assert swarm.processes.members == [member.pid]
    assert not swarm.has_folder


def test_a_gateway_that_was_started_by_hand_counts_as_running(session):
    register(session)
    with in_use(session.directory):
        assert [swarm.activity for swarm in active_swarms()] == [Activity.RUNNING]


def test_a_waiting_early_supervisor_is_no_swarm(tmp_path):
    with idle_process("-m", "core.commands.launch.early_supervisor", tmp_path / "planned", is_leader=True):
        assert known_swarms() == []


def test_a_swarm_of_another_home_is_unknown(session, tmp_path):
    with idle_member(session.directory, TRADETUI_HOME=str(tmp_path / "other")):
        assert known_swarms() == []


def test_an_unwritable_home_is_reported(session, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(session.settings_file / "home"))
    register_or_warn(session, "supervisor")
    assert "cannot be listed" in session.read_events()[0][-1].text
    with idle_member(session.directory):
        assert [swarm.session for swarm in active_swarms()] == [session]


def test_entries_of_missing_folders_are_limited_and_accounts_are_kept_longest(session, tmp_path, monkeypatch):
    monkeypatch.setattr(index, "MISSING_KEPT", 1)
    sessions = [session, *(stored_session(Settings(), tmp_path / name) for name in ("demo", "last"))]
    for each in sessions:
        register(each)
        shutil.rmtree(each.directory)
    assert {entry.directory for entry in read_entries()} == {str(session.directory), str(tmp_path / "last")}


@pytest.mark.parametrize("key", ["", "wrong"])
@pytest.mark.parametrize("is_indexed", [True, False])
def test_resuming_with_another_key_does_not_hide_a_session(tmp_path, monkeypatch, key, is_indexed):
    settings = Settings(venue_address="ws://127.0.0.1:9")
    session = stored_session(settings, tmp_path / "desk")
    if is_indexed:
        monkeypatch.setenv(KEY_VARIABLE, "right")
        register(session)
    (session.folder("node-0") / "log").touch()
    monkeypatch.setenv(KEY_VARIABLE, key)
    register(session)
    (swarm,) = known_swarms()
    assert swarm.account == account_of(settings, {KEY_VARIABLE: "right"} if is_indexed else {})
    assert swarm.may_be_on(account_of(settings, {KEY_VARIABLE: key}))
