"""The one place that quotes SQL names and literals, and that opens DuckDB connections.

Column names, instrument names and file names come from other people's files. They enter SQL only as bound parameters
or through `identifier` and `literal`. Never call `replace` or `format` on SQL that may hold a name: use `with_table`.
As a second defence, a connection from `connect` can reach only the files it was opened for.
"""

from __future__ import annotations

import glob
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import duckdb

_NO_EXTENSIONS: Final = {
    "autoinstall_known_extensions": False,
    "autoload_known_extensions": False,
    "allow_community_extensions": False,
}
_QUOTED_OR_TABLE: Final = re.compile(r"""'[^']*'|"[^"]*"|\{\}""")


def identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(text: str | Path) -> str:
    """Quote a string, for places where DuckDB does not accept a bound parameter."""
    return "'" + str(text).replace("'", "''") + "'"


def with_table(sql: str, table: str) -> str:
    """Put `table` in place of each `{}` that is outside quoted names and literals."""
    return _QUOTED_OR_TABLE.sub(lambda match: table if match[0] == "{}" else match[0], sql)


def file_pattern(path: Path) -> str:
    """Return a pattern that matches only this file; readers such as `read_csv` expand `*`, `?` and `[`."""
    return glob.escape(str(path.absolute()))


def input_file(path: Path) -> str:
    return literal(file_pattern(path))


def output_file(path: Path) -> str:
    return literal(path.absolute())


def connect(
    database: Path | None = None,
    *,
    read_only: bool = False,
    reads: Iterable[Path] = (),
    writes: Iterable[Path] = (),
    scratch: Path | None = None,
    config: Mapping[str, Any] | None = None,
) -> duckdb.DuckDBPyConnection:
    """Open `database` (default: in memory) so that it reaches no other files than `reads`, `writes` and `scratch`.

    The connection loads no extension, sees no Python variable, and its settings are locked: pass them in `config`.
    DuckDB has one list of allowed files for both directions, so it does not itself prevent a write to one of `reads`.
    Large queries spill into `scratch`; without it, into `<database>.tmp`, or not at all for an in-memory database.

    Connections of one process to one database file share their settings. They need the same `config`, and the files
    allowed to the first apply until the last is closed.

    Raises duckdb.Error.
    """
    name = ":memory:" if database is None else str(database.absolute())
    connection = duckdb.connect(name, read_only=read_only, config={**(config or {}), **_NO_EXTENSIONS})
    try:
        if _is_on(connection, "lock_configuration"):
            return connection
        if scratch is not None:
            connection.execute(f"SET temp_directory = {literal(scratch.absolute() / 'spill')}")
            connection.execute(f"SET allowed_directories = {_list(_spellings(scratch))}")
        elif database is None:
            connection.execute("SET temp_directory = ''")
        files = [spelling for path in reads for spelling in _spellings(path)]
        for path in map(Path.absolute, writes):
            # COPY replaces an existing file through a temporary file with this name.
            files += [str(path), str(path.with_name(f"tmp_{path.name}"))]
        connection.execute(f"SET allowed_paths = {_list(files)}")
        # In Jupyter without ipywidgets the bar is already off, and DuckDB refuses any change of this setting.
        if _is_on(connection, "enable_progress_bar"):
            connection.execute("SET enable_progress_bar = false")
        connection.execute("SET python_enable_replacements = false")
        connection.execute("SET enable_external_access = false")
        connection.execute("SET lock_configuration = true")
    except BaseException:
        connection.close()
        raise
    return connection


def _is_on(connection: duckdb.DuckDBPyConnection, setting: str) -> bool:
    return connection.execute(f"SELECT system.main.current_setting({literal(setting)})").fetchall() == [(True,)]


def _spellings(path: Path) -> set[str]:
    """Return the path and its glob-escaped form: DuckDB checks both the pattern and the file that it matches."""
    return {str(path.absolute()), file_pattern(path)}


def _list(texts: Iterable[str]) -> str:
    return f"[{', '.join(map(literal, texts))}]"


def index_in(text: str, names: Sequence[str]) -> str:
    return (
        f"enum_code(TRY_CAST({text} AS ENUM({', '.join(map(literal, names))})))" if names else "CAST(NULL AS INTEGER)"
    )
