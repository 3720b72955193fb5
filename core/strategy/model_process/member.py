"""A fitted strategy as a member of a node's `Ensemble`."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence

from core.model.node_status import FitState, OwnParameter, StrategyStatus
from core.model.records import Severity
from core.session.project.imports import CODE_BYTES_MAX
from core.session.strategy_source import StrategySource
from core.strategy.fits.schedule import FIT_ATTRIBUTES
from core.strategy.guarded import QUICK_S, GuardedStrategy
from core.strategy.load import sentence
from core.strategy.model_process.client import ModelClient
from core.strategy.model_process.fitter import FitMarket, Fitter
from core.strategy.model_process.messages import Call, Called, Failed, Load, Loaded
from core.strategy.model_process.packing import data_for_child, pack_market, unpack_answer
from core.strategy.notices import StrategyNotices
from core.strategy.runner import Question, TimedPart
from core.strategy.user.answers import Answer
from core.strategy.user.process_exit import report_exit_problem
from core.strategy.user.result_watch import HISTORY_CHECK_STEPS
from core.timing.thread_sampling import running_profiles
from net.bounded import LimitError, read_bytes


def looks_fitted(source: StrategySource) -> bool:
    """Guess from its file whether a strategy is fitted, so that the node itself need not import its libraries.

    The imported class decides. A wrong guess only costs a second import.
    """
    if source.file is None:
        return False
    try:
        code = read_bytes(source.file, CODE_BYTES_MAX, "a strategy file")
        if not any(name.encode() in code for name in FIT_ATTRIBUTES):
            return False
        classes = [each for each in ast.parse(code).body if isinstance(each, ast.ClassDef)]
    except (OSError, LimitError, SyntaxError, ValueError, RecursionError):
        return False
    return any(_sets_fit_attribute(statement) for each in classes for statement in each.body)


def _sets_fit_attribute(statement: ast.stmt) -> bool:
    if not isinstance(statement, (ast.Assign, ast.AnnAssign)) or isinstance(statement.value, ast.Call):
        return False  # A call is most likely `parameter(...)`.
    return any(isinstance(each, ast.Name) and each.id in FIT_ATTRIBUTES for each in ast.walk(statement))


class FittedStrategy:
    """Takes the place of a `GuardedStrategy`, and runs its strategy in a model process."""

    is_quick = False
    """The event loop never waits for another process."""

    def __init__(
        self,
        replaced: GuardedStrategy,
        *,
        market: FitMarket,
        parameters: Mapping[str, float],
        keys: Sequence[str],
        limit_s: float,
        event: Callable[[Severity, str], None],
    ) -> None:
        """`parameters` are the session's initial values, and `keys` are the free toggle keys."""
        self._source = replaced.runner.source
        self.name = replaced.name
        self.digest = replaced.digest
        self._market = market
        self._event = event
        load = Load(
            source=self._source,
            prefix=replaced.runner.prefix,
            is_spot=replaced.runner.is_spot,
            keys=tuple(keys),
            data=data_for_child(market.data),
            cash=market.cash,
            parameters=dict(parameters),
        )
        self._client = ModelClient(load, limit_s)
        self._notices = StrategyNotices(self.name, event)
        self._declared = Loaded(terms=None, history=0, needs=(), agents=(), switches=(), parameters=())
        self.fitter: Fitter | None = None
        """None unless the strategy has loaded."""
        self._parameters: tuple[OwnParameter, ...] = ()
        self._warnings: tuple[str, ...] = ()
        self._unfitted_steps = 0
        """Number of steps for whose fit the recording has too few bars."""
        self._unfitted_at = -1
        self.said: Answer | None = None
        """The result of the last step; None if the strategy failed or was not called."""
        self.parts: tuple[TimedPart, ...] = ()
        self.is_warming_up = False
        self.is_held = False
        """Whether the last step was planned without the model. That is no failure of `signals`."""

    @property
    def needs(self) -> tuple[str, ...]:
        return self._declared.needs

    @property
    def agents(self) -> tuple[str, ...]:
        return self._declared.agents

    @property
    def status(self) -> StrategyStatus:
        return StrategyStatus(
            name=self.name,
            digest=self.digest.hex(),
            steps=self._notices.steps,
            silent=self._notices.silent_steps,
            fault=self._notices.fault,
            printed_lines=self._notices.printed_lines,
            switches=self._declared.switches,
            parameters=self._parameters,
            warnings=tuple(self.warnings()),
            fit=None if self.fitter is None else self.fitter.status,
        )

    def warnings(self) -> Iterator[str]:
        if self._unfitted_steps:
            steps = self._unfitted_steps + self._notices.steps
            yield (
                f"{self.name} was not called at {self._unfitted_steps:,} of {steps:,}"
                " steps, because there were too few bars for its fit; lower `fit_history` or use data that begins"
                " earlier"
            )
        yield from self._warnings

    async def load(self) -> bool:
        """Import the strategy in a model process. Return False, and end the process, if it is not fitted after all.

        A failure is reported and disables the strategy permanently.
        """
        try:
            loaded = await self._client.load()
        except asyncio.CancelledError:
            await self.stop()
            raise
        if isinstance(loaded, Failed):
            self._notices.note_fault(loaded.fault, tell=True)
            return True
        if loaded.terms is None:
            await self.stop()
            return False
        self._declared = loaded
        self._parameters = loaded.parameters
        self.fitter = Fitter(
            name=self.name, terms=loaded.terms, market=self._market, client=self._client, event=self._event
        )
        return True

    async def stop(self) -> None:
        if self.fitter is not None:
            self.fitter.stop()
        if problem := await self._client.stop():
            text = f"the files that {self.name} had open may be incomplete: its process {problem}"
            self._event(Severity.WARNING, text)
            report_exit_problem(text)  # A stopping node may no longer send events.

    def ask_now(self, question: Question) -> bool:
        """Return False, so that the caller awaits `ask`."""
        return False

    async def ask(self, question: Question, *, held: bool = False) -> None:
        """Call the strategy, unless `held` or its model is not ready."""
        fitter = self.fitter
        if fitter is None:
            self._store(Failed(self._notices.fault), question, tell=False)
            return
        step = question.market.step - self._market.data.steps_before
        if held or fitter.state(step) is not FitState.READY:
            self._hold(fitter, question)
            return
        request = self._request(question)  # Before any wait, during which the feed may move on.
        await self._client.finish_call()
        if fitter.state(step) is not FitState.READY:
            self._hold(fitter, question)
        else:
            outcome = await self._client.call(request) if isinstance(request, Call) else request
            self._store(outcome, question, tell=question.leads)

    def _request(self, question: Question) -> Call | Failed:
        # The extra calls of a check must not push a slow strategy over its time limit.
        was_quick = bool(self.parts) and self.parts[0][2] - self.parts[0][1] < QUICK_S * 1e9
        checks_history = was_quick and self._notices.steps in HISTORY_CHECK_STEPS
        try:
            market = pack_market(
                question.market,
                history=self._declared.history,
                is_live=self._market.data.spec.is_live,
                checks_history=checks_history,
            )
        except LookupError as error:  # A live bar is missing.
            return Failed(sentence(self._source, None, str(error)))
        return Call(
            market=market,
            toggles=question.toggles,
            parameters=dict(question.parameters),
            remembered=question.remembered,
            steps=self._notices.steps + 1,
            checks_history=checks_history,
            is_profiled=bool(running_profiles),
        )

    def _hold(self, fitter: Fitter, question: Question) -> None:
        step = question.market.step - self._market.data.steps_before
        fitter.note_held(step)
        self.said = None
        self.parts = ()
        self.is_held = True
        self.is_warming_up = fitter.state(step) is FitState.TOO_FEW_BARS
        if self.is_warming_up and step != self._unfitted_at:
            self._unfitted_steps += 1
            self._unfitted_at = step
        self._parameters = self.status.with_values(question.parameters).parameters

    def _store(self, outcome: Called | Failed, question: Question, *, tell: bool) -> None:
        self.said = None
        self.parts = ()
        self.is_held = False
        self._notices.note_call(question.market.step, has_failed=bool(outcome.fault))
        if outcome.fault:
            self._notices.note_fault(outcome.fault, tell=tell)
        if isinstance(outcome, Called):
            self.said = None if outcome.answer is None else unpack_answer(outcome.answer)
            self.parts = outcome.parts
            self._parameters = outcome.parameters
            self._warnings = outcome.warnings
            self._notices.note_prints(outcome.lines, outcome.line_count, tell=tell)
            for samples in running_profiles:
                samples += outcome.samples
        self.is_warming_up = self.said is None and not outcome.fault
