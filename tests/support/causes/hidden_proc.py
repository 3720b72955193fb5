"""Imitates a system that lacks some files of /proc."""

from __future__ import annotations


def hiding(*names: str) -> str:
    """Return source code after which `os.open` finds none of the files `names` in /proc."""
    return f"""
import os
def open_unless_hidden(path, *args, plain=os.open, **kwargs):
    if str(path).startswith("/proc/") and str(path).endswith({names!r}):
        raise FileNotFoundError(path)
    return plain(path, *args, **kwargs)
os.open = open_unless_hidden
"""
