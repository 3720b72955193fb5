"""Times the cycles of a Python program from inside, and sends the times to `tradetui profile`.

`tradetui profile` copies this package as `_tradetui_probe` into a private folder on `PYTHONPATH`, next to its settings
(`probe.json`) and a `sitecustomize.py` that calls `entering.start`. So the probe connects before the program's
first line runs. While nobody listens, all code is restored and the probe retries the socket.

`spans`, `hooks`, `recording`, `wrappers`, `marks` and `points` run in the program's threads, for every timed call.
`lookup` and `installer` find the functions to time. `hooks` intercepts them with `hooking.monitoring` or, before
Python 3.12, with code from `rewriting`. `sampler`, `scouts`, `outside`,
`overdue` and `link` run in the probe's own thread, which `probe` starts. For `--pid`, `core/timing/probe/entry.py`
loads `attached` instead. Without a named cycle, `candidates` and `loops` find what could be one, and `chosen` times it.
`carriers` follows work to other threads and processes, and `lanes` records who waits for whom. `lifetime` ends the
probe's threads and fork handlers. `watch`, `waits` and `stacks` gather the evidence for slow cycles, here and in the
swarm's processes.

Every module imported here would hide a module of the same name in the program's folder, so the package avoids `typing`
and names such as `signal`, `token` and `queue`. `_thread` keeps the probe out of `threading.enumerate()`.

A child loads the probe only once it may be the bot, so a brief helper starts just a few milliseconds later than usual.
The child may be the bot if it imports the marks or a package that has a cycle, or, without `--cycle`, once it has
forked or lived for 0.3 s. The probe loads earlier where loading it later would be unsafe, such as before gevent or
coverage, or if a file beside the script has the name of a standard module.

The probe checks that a descriptor is still its own before it closes or writes to it. That check can fail if the program
closes all descriptors just when the probe connects, disconnects or first examines a module, in a Python without
`_ctypes`, or if the program's new descriptor is a `timerfd`.

The probe makes these changes to the program:
- Always: a thread that `threading` does not list, a socket, files in `/proc`, two context variables, an entry in
  `gc.callbacks`, fork and exit handlers, and imported modules, including `_ctypes` on Linux (to measure and report).
- On Linux, if cycles only compute: a timer descriptor (to let the probe's thread sleep while cycles are on time).
- From Python 3.12 on: a `sys.monitoring` tool with id 4 (or 3), which sees the hooked functions, and every exception
  that leaves a function (to time calls).
- From Python 3.12 on: a timed closure, or a function during its recursion, has an equal copy of its code (to tell its
  calls from others).
- When recompiling: a hooked function runs other code, as its frame's `f_code` shows (to time calls).
- When recompiling, and with `--try`: `FunctionType.__code__` is replaced, and gives the original code (numba and
  cloudpickle fail on the other code).
- Always: `Thread.start`, `Future.add_done_callback` and the executors' `submit` run through a wrapper, as does the work
  that a cycle gives them; gevent gets a spawn callback (to follow a cycle's work).
- Always: the standard queues, semaphores, conditions, joins and `create_task` that `lanes` lists run through a wrapper
  (to see who waits for whom).
- Not with `--pid`: the job methods of `multiprocessing.Pool`, the start of a process by `subprocess` or
  `multiprocessing`, `os.execv` and `os.execve` run through a wrapper (to time jobs, and to find the bot in a child).
- Not with `--pid`: `os._exit` runs through a wrapper (to send the last cycles).
- Not with `--pid`: `SourceFileLoader.get_code` runs through a wrapper, and `sys.gettrace()` is set while a module
  defines functions to time (to time their first call).
- Not with `--pid`: `PYTHONPATH` has the probe's folder until Python starts, so a command that `os.execv` runs sees it
  (to load the probe).
- Not with `--pid`: an entry in `sys.meta_path` (to supply `tradetui.probe`).
- If the cycle is a loop: the loop's pause calls `time.sleep` through a wrapper, and `vars(time)` lacks `sleep` (to
  separate the passes).
- After a fork, from Python 3.12 on: a filter for the warning about forking with threads (the warning would count the
  probe's thread).
"""

from .entering.start import load_marks


def __getattr__(name: str) -> object:
    """Supply the marks. Programs hold copies of `core/timing/probe/probe.py` from any release, which take them from
    here."""
    if name not in ("cycle", "span", "switch"):
        raise AttributeError(name)
    marks = load_marks()
    marks.imported.add(name)
    return getattr(marks, name)
