"""`tradetui profile`: receives the probe's messages and turns them into what the monitor shows.

    monitor --- Unix socket ---> collector <--- Unix socket --- probe, inside the program

Life of a profiled cycle

1. `core/commands/profile.py` checks the arguments and creates a session. `detached` starts the collector in a process
   of its own. With `--json` the command is the collector, and `signals` passes signals on.
2. `collector` starts the program, whose `sitecustomize` loads `core/timing/probe/agent/`. The probe hooks the functions
   to time, and sends finished cycles and stack samples every 50 ms. For `--try` it loads `core/timing/probe/trial.py`,
   which compares the two functions in forked copies.
3. `wire` receives the bytes, and `messages` validates them.
4. `observation` chooses the process to measure. Unless a cycle is named, `choice` chooses one. The samples go to
   `finder`, which tells the probe what else to time, and the cycles to `cycles`, which builds the records.
5. `core/observe/recorder/process.py` stores the records, and `totals` adds them up for `--json`. `monitors.service`
   pushes them to each monitor, where `monitors.source` is the `CycleSource`, and `tui/widgets/program/` draws them.

`slowdowns.history` sums the records into blocks, `slowdowns.growth` judges one stage's series, and `slowdowns.stages`
names the stage that has become slower.

Each record carries its `SpanTree`, and each snapshot its `Loop` (`core/model/loop.py`), so statistics, experiments and
the recording need no fixed list of spans. The tree only grows; a span beyond the end of a record's arrays took no time.
Screens choose their panels and keys by the `Loop`. `core/observe/analysis/rhythm.py` fits experiments to a program's
pace, and `core/observe/report/program/` writes its report.
"""
