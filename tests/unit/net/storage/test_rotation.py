"""A log that a process keeps open is rotated without losing lines."""

from __future__ import annotations

from pathlib import Path

from net.storage.rotation import FILES_KEPT, older, rotate_logs


def test_a_full_log_is_rotated_while_its_process_keeps_writing(tmp_path: Path) -> None:
    path = tmp_path / "node-0.log"
    with path.open("ab", buffering=0) as log:
        for number in range(12):
            assert rotate_logs(tmp_path, 200) == []
            log.write(f"{number:0200}\n".encode())
            assert rotate_logs(tmp_path, 200) == [path]
        log.write(b"last\n")
    note, last = path.read_text().splitlines()
    assert note.startswith("node-0.log reached 0.0002 MB: earlier lines are in node-0.log.1")
    assert last == "last"
    assert [int(older(path, n).read_text().split()[-1]) for n in range(1, FILES_KEPT + 1)] == list(range(11, 2, -1))
    assert len(list(tmp_path.iterdir())) == FILES_KEPT + 1
