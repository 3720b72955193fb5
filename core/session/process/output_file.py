"""`--json FILE`: checks that the file can be written before the measurement starts."""

from __future__ import annotations

import argparse
import json
import os
from pathlib import Path
from typing import Any

from core.model.errors import SessionError
from core.model.text.masking import mask_values


def output_file(text: str) -> Path:
    """Parse the path of an output file, as an argparse type. Raises ArgumentTypeError if it is not writable."""
    path = Path(text)
    if path.is_dir():
        raise argparse.ArgumentTypeError(f"{path} is a folder; give the path of an output file instead")
    if not path.parent.is_dir():
        raise argparse.ArgumentTypeError(f"{path}: there is no folder {path.parent}; create it first")
    if not os.access(path if path.exists() else path.parent, os.W_OK):
        raise argparse.ArgumentTypeError(f"{path} cannot be written; name another file, or change its permissions")
    return path


def add_json_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", type=output_file, metavar="FILE", help="also write the result to this file as JSON")


def write_json(path: Path, document: dict[str, Any]) -> None:
    """Write `document` with its URLs masked. Raises SessionError if the file cannot be written, as on a full disk."""
    try:
        path.write_text(json.dumps(mask_values(document), indent=1) + "\n", encoding="utf-8")
    except OSError as error:
        raise SessionError(f"--json {path} cannot be written: {error.strerror}") from error
