"""Quoting, and what a confined connection can and cannot reach."""

import subprocess
import sys
from pathlib import Path

import duckdb
import pytest

from core.market.sql import connect, identifier, input_file, literal, output_file

AWKWARD = ["it's", 'a"b', "{}", "{0}", "?", "a[1]", "*", "$1", "; --"]


@pytest.mark.slow
@pytest.mark.parametrize("text", AWKWARD)
def test_names_and_literals_stay_text(text: str) -> None:
    with connect() as connection:
        result = connection.execute(f"SELECT {literal(text)} AS {identifier(text)}")
        assert (result.description[0][0], result.fetchall()) == (text, [(text,)])


@pytest.mark.slow
@pytest.mark.parametrize("name", AWKWARD)
def test_the_given_files_are_read_and_replaced(tmp_path: Path, name: str) -> None:
    source, target = tmp_path / f"{name}.csv", tmp_path / f"{name}.out"
    source.write_text("x\n1\n")
    (tmp_path / "a1.csv").write_text("x\n2\n")
    target.write_text("old")
    with connect(reads=[source], writes=[target]) as connection:
        connection.execute(f"COPY (FROM read_csv({input_file(source)})) TO {output_file(target)} (FORMAT csv)")
    assert target.read_text() == "x\n1\n"


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["memory", "writable", "read-only"])
@pytest.mark.parametrize(
    "statement",
    [
        "FROM read_text('other.txt')",
        "COPY (SELECT 1) TO 'marker.csv'",
        "ATTACH 'marker.duckdb'",
        "LOAD './absent.duckdb_extension'",
        "SET enable_external_access = true",
        "SET autoload_known_extensions = true",
    ],
)
def test_nothing_else_is_reached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, statement: str) -> None:
    monkeypatch.chdir(tmp_path)
    Path("other.txt").write_text("private", encoding="utf-8")
    connect(Path("a.duckdb")).close()
    database = None if kind == "memory" else Path("a.duckdb")
    with connect(database, read_only=kind == "read-only") as connection, pytest.raises(duckdb.Error) as refusal:
        connection.execute(statement)
    assert "configuration" in str(refusal.value)
    assert not list(tmp_path.glob("marker*"))


def test_a_view_in_a_database_reads_no_other_file(tmp_path: Path) -> None:
    (tmp_path / "other.txt").write_text("private")
    with duckdb.connect(tmp_path / "a.duckdb") as maker:
        maker.execute(f"CREATE VIEW cycles AS FROM read_text({input_file(tmp_path / 'other.txt')})")
    with connect(tmp_path / "a.duckdb", read_only=True) as connection, pytest.raises(duckdb.PermissionException):
        connection.execute("FROM cycles")


def test_a_database_is_written_through_two_connections(tmp_path: Path) -> None:
    path, config = tmp_path / "a.duckdb", {"memory_limit": "64 MB"}
    with connect(path, config=config) as first, connect(path, config=config) as second:
        first.execute("CREATE TABLE t AS SELECT 1 AS x")
        second.execute("INSERT INTO t VALUES (2)")
        first.execute("CHECKPOINT")
    with connect(path, read_only=True) as reader:
        assert reader.execute("SELECT sum(x) FROM t").fetchall() == [(3,)]


IN_JUPYTER = """
import sys, types
shell = types.SimpleNamespace(config={"IPKernelApp": {}})
sys.modules["IPython"] = types.SimpleNamespace(get_ipython=lambda: shell)
sys.modules["ipywidgets"] = None
from core.market.sql import connect
print(connect().execute("SELECT current_setting('enable_progress_bar')").fetchall())
"""


@pytest.mark.slow
def test_a_connection_opens_in_jupyter_without_ipywidgets() -> None:
    # DuckDB looks for Jupyter once per process.
    done = subprocess.run([sys.executable, "-c", IN_JUPYTER], capture_output=True, text=True, check=False)
    assert done.stdout == "[(False,)]\n", done.stderr
