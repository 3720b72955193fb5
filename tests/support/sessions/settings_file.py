"""Changes a stored session's settings, as an earlier release or an editor would have left them."""

from pathlib import Path

import tomlkit


def change_stored(path: Path, name: str, value: object) -> None:
    document = tomlkit.parse(path.read_text(encoding="utf-8"))
    document[name] = value
    path.write_text(document.as_string(), encoding="utf-8")
