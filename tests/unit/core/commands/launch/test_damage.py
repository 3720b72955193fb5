"""Whether a process is restarted depends on the type of its error, not on the wording."""

import pytest

from core.commands.launch.process import is_damage
from core.exchanges.local.journal import JournalError
from core.orders.gateway.in_force import LimitsGate
from core.session.store import Session, SessionError


def test_a_file_name_in_the_message_does_not_count_as_damage():
    assert not is_damage(JournalError("/data/this is damaged/journal cannot be written"))


def test_a_damaged_session_file_counts_as_damage_even_as_the_cause_of_another_error(tmp_path):
    session = Session(tmp_path)
    session.machine_file.write_text("{", encoding="utf-8")
    with pytest.raises(SessionError) as raised:
        session.machine()
    wrapped = RuntimeError("cannot start")
    wrapped.__cause__ = raised.value
    assert is_damage(raised.value)
    assert is_damage(wrapped)


def test_damaged_limits_count_as_damage(tmp_path):
    (tmp_path / "limits").write_bytes(b"\xc1crc0123456789")
    with pytest.raises(ValueError, match="set the limits again") as raised:
        LimitsGate({}, None, tmp_path / "limits")
    assert is_damage(raised.value)
