"""Warns in a backtest of the files that a session would refuse or lack."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import Self

from core.session.project.imports import is_self_contained
from core.session.project.named import limit_error
from core.session.project.project import find_project, nearby, shortened
from core.session.project.recorder import FileRecorder, Usage


class FileWatch:
    """Compares the files that strategies use inside a `with` block with those that a session's trial would see."""

    def __init__(self, strategies: Iterable[Path]) -> None:
        self._strategies = tuple(strategies)
        self._recorder = None if is_self_contained(self._strategies) else FileRecorder(traces_calls=False)
        self._recording = contextlib.ExitStack()
        self._in_trial: Usage | None = None

    def __enter__(self) -> Self:
        if self._recorder is not None:
            self._recording.enter_context(self._recorder)
        return self

    def __exit__(self, *_: object) -> None:
        self._recording.close()

    def trial_ends(self) -> None:
        """Mark the end of the first call of `signals`. Later calls of this method do nothing."""
        if self._in_trial is None and self._recorder is not None:
            self._in_trial = self._recorder.usage()

    def warnings(self) -> list[str]:
        if self._recorder is None:
            return []
        usage = nearby(self._strategies, self._recorder.usage())
        try:
            project = find_project(self._strategies, nearby(self._strategies, self._in_trial or usage))
        except OSError as error:
            return [f"a swarm would refuse {Path(error.filename).name}: {error.strerror}"]
        if project.excess:
            problem = limit_error(self._strategies[0], project.excess[0]).strerror
            return [f"a swarm may refuse {self._strategies[0].name}: {problem}"]
        if late := set(map(Path, usage.modules + usage.files)) - project.files:
            return [
                f"a session would not copy {shortened(project.names(late))}, which the strategy first used after its"
                " first step; load such files in start(), unless you open them by absolute paths"
            ]
        return []
