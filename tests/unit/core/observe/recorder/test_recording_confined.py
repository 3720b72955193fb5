"""A recording from elsewhere reaches no file but itself and the requested output."""

import duckdb
import pytest

from core.observe.recorder.recording import TABLES, RecordingError, SessionRecording


@pytest.fixture
def path(tmp_path):
    SessionRecording(tmp_path / "recording.duckdb").close()
    return tmp_path / "recording.duckdb"


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [True, False])
def test_a_stored_query_in_place_of_a_table_is_refused(path, tmp_path, read_only):
    (tmp_path / "key").write_text("secret", encoding="utf-8")
    with duckdb.connect(str(path)) as database:
        database.execute(f"DROP TABLE events; CREATE VIEW events AS SELECT content FROM read_text('{tmp_path}/key')")
    with pytest.raises(RecordingError, match="stored query"):
        SessionRecording(path, read_only=read_only)


def test_a_stored_macro_cannot_read_another_file(path, tmp_path):
    (tmp_path / "key").write_text("1234", encoding="utf-8")
    with duckdb.connect(str(path)) as database:
        database.execute(f"CREATE MACRO count_star() AS (SELECT content::INT FROM read_text('{tmp_path}/key'))")
    with pytest.raises(duckdb.PermissionException):
        SessionRecording(path, read_only=True).cycle_count()


@pytest.mark.slow
def test_an_export_goes_to_a_folder_of_any_name_also_twice(path, tmp_path):
    folder = tmp_path / "it's {} [1]*"
    for _ in range(2):
        recording = SessionRecording(path, read_only=True)
        recording.export_parquet(folder)
        recording.close()
    assert sorted(file.name for file in folder.iterdir()) == sorted(f"{table}.parquet" for table in TABLES)
