"""Times the cycles of a Python program from inside, and sends the times to `tradetui profile`.

`tradetui profile` copies this package as `_tradetui_probe` into a private folder on `PYTHONPATH`, next to its settings
(`probe.json`) and a `sitecustomize.py` that calls `entering.start`. So the probe connects before the program's
first line runs. While nobody listens, all code is restored and the probe retries the socket.

`spans`, `hooks`, `recording`, `wrappers`, `marks` and `points` run in the program's threads, for every timed call.
`lookup` and `installer` find the functions to time. `hooks` intercepts them with `hooking.monitoring` or, before
Python 3.12, with code from `rewriting`. `sampler`, `scouts`, `outside`,
`overdue` and `link` run in the probe's own thread, which `probe` starts. For `--pid`, `core/probe/entry.py` loads
`attached` instead. Without a named cycle, `candidates` and `loops` find what could be one, and `chosen` times it.
`carriers` follows work to other threads and processes. `lifetime` ends the probe's threads and fork handlers.
`watch`, `waits` and `stacks` gather the evidence for slow cycles, here and in the swarm's processes.

Every module imported here would hide a module of the same name in the program's folder, so the package avoids `typing`
and names such as `signal`, `token` and `queue`. `_thread` keeps the probe out of `threading.enumerate()`.
"""

from .entering.start import load_marks


def __getattr__(name: str) -> object:
    """Supply the marks. Programs hold copies of `core/probe/probe.py` from any release, which take them from here."""
    if name not in ("cycle", "span", "switch"):
        raise AttributeError(name)
    marks = load_marks()
    marks.imported.add(name)
    return getattr(marks, name)
