"""Keys that change the running swarm: toggles and control. Sends each and shows the response."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

from core.model.records import InControl
from core.model.toggles import SWITCH_OF_KEY, DtwKernel, Toggles, pressed
from tui.actions.pending_keys import PendingKeys
from tui.actions.profile import ProfileControl
from tui.actions.tuning import TuningControl
from tui.actions.undo import REPORT_POLLS, UndoStack
from tui.dialogs.new_code import PlainPythonDialog, after_warning, before_switching_to, warning_before
from tui.dialogs.venue import ask_first, is_confirmed, must_ask, switch_question
from tui.experiments import Experiments
from tui.keys import UNDO
from tui.messages import Noted
from tui.monitor_base import MonitorBase, said_of

KEYS_WAITING = 32
"""Maximum number of toggle keys awaiting a response; further keys are refused."""
REPORTED_S = 1.0
"""Nodes report a change of the toggles within this time, also to a monitor with slowed pushes."""


class ToggleControl:
    """Handles the toggle keys, and the key that takes or gives up control of the swarm."""

    def __init__(
        self,
        app: MonitorBase,
        *,
        pending: PendingKeys,
        experiments: Experiments,
        profiles: ProfileControl,
        tuning: TuningControl,
    ) -> None:
        self._app = app
        self._pending = pending
        self._experiments = experiments
        self._profiles = profiles
        self._tuning = tuning
        self.undo_stack = UndoStack(app.source, app.clock_ns, REPORTED_S)
        self._was_in_control = False
        """Whether this monitor was in control at the last tick."""

    def press(self, key: str) -> None:
        if self._tuning.blocks_keys():
            return
        self._app.builder.note_own_change()
        if len(self._pending.keys) >= KEYS_WAITING:
            self._app.say(f"{key} ignored: {KEYS_WAITING} keys are still waiting for a response")
            return
        if self._profiles.is_pairing:
            self._app.say(f"{key} ignored: an A/B profile is running")
            return
        if self._experiments.running is not None:
            self._app.say(f"{key} ignored: an experiment sets the toggles; press a to stop it")
            return
        if key in SWITCH_OF_KEY and key not in self._app.live.snapshot.loop.keys:
            self._app.say(f"{key} is for a switch of your own strategy; see docs/guides/strategy.md")
            return
        if key == UNDO:  # its question depends on the keys that are still waiting
            self._ask_for(key)
            return
        before = self.undo_stack.expected()
        question = switch_question(before, pressed(before, key), self._app.live.snapshot.loop)
        ask_first(self._app, question, partial(self._press_from, before, key))

    def _press_from(self, before: Toggles, key: str) -> None:
        """Press `key`, unless it would no longer do what the user confirmed for the toggles `before`."""
        if must_ask(self._app) and (self._pending.keys or self.undo_stack.expected() != before):
            self._app.say(f"{key} was not sent: another change came first; press it again")
        elif key == "d":  # its warning depends on the keys that are still waiting
            self._ask_for(key)
        else:
            after_warning(self._app, (key,), partial(self._ask_for, key))

    def _ask_for(self, key: str) -> None:
        self._pending.keys.append(key)
        self._app.start_work(partial(self._send_key, key), group="keys")
        self._app.redraw()

    async def _send_key(self, key: str) -> None:
        """Send a toggle key to the swarm. Keys are sent one at a time, in the order in which they were pressed."""
        async with self._pending.order:
            try:
                sentence = await self._apply_key(key)
            except Exception as error:  # report any error and keep the monitor running
                self._app.call_later(self._key_failed, key, said_of(error))
            else:
                self._app.call_later(self._key_answered, key, sentence)

    async def _apply_key(self, key: str) -> str:
        if key == UNDO:
            return await self.undo_stack.undo(self._confirm_toggles)
        before = self.undo_stack.expected()
        if key == "d" and not self._app.source.read_only:
            sentence = await self._next_kernel()
            after = replace(before, dtw_kernel=self._app.source.snapshot().toggles.dtw_kernel)
        else:
            sentence = await self._app.source.press(key)
            after = pressed(before, key)
        self.undo_stack.add(before, after)
        return sentence

    def switch_to(self, toggles: Toggles) -> None:
        """Set all toggles at once, as for a row of the results or an entry of the palette."""
        if self._tuning.blocks_keys():
            return
        self._app.builder.note_own_change()
        snapshot = self._app.source.snapshot()
        if self._app.source.read_only:
            self._app.say("not switched: read-only monitor")
        elif self._experiments.running is not None or self._profiles.is_pairing:
            self._app.say("not switched: an experiment or an A/B profile sets the toggles")
        elif toggles == snapshot.toggles:
            self._app.say("this setting is already running")
        else:
            question = switch_question(snapshot.toggles, toggles, snapshot.loop)
            ask = partial(ask_first, self._app, question, partial(self.keep, toggles))
            before_switching_to(self._app, toggles, ask)

    def keep(self, toggles: Toggles) -> None:
        """Set all toggles without asking."""
        self._app.start_work(partial(self._send_toggles, toggles), group="keys")

    async def _send_toggles(self, toggles: Toggles) -> None:
        async with self._pending.order:
            before = self._app.source.snapshot().toggles
            try:
                self._app.say(await self._app.source.set_toggles(toggles))
                self._app.call_later(self.undo_stack.add, before, toggles)
            except Exception as error:  # report any error and keep the monitor running
                self._app.say(said_of(error))

    def can_undo(self, present: Toggles) -> bool:
        is_busy = self._profiles.is_pairing or self._experiments.running is not None
        return not is_busy and self.undo_stack.can_undo(present)

    async def _confirm_toggles(self, wanted: Toggles) -> bool:
        snapshot = self._app.source.snapshot()
        if not await is_confirmed(self._app, switch_question(snapshot.toggles, wanted, snapshot.loop)):
            return False
        dialog = warning_before(self._app, wanted)
        if dialog is None:
            return True
        is_accepted: bool = await self._app.push_screen_wait(dialog)
        return is_accepted

    async def _next_kernel(self) -> str:
        """Switch to the next DTW kernel, and return a status message. If that is the slow plain Python kernel, first
        ask the user whether to use it or skip it."""
        before = self._app.source.snapshot().toggles
        is_slow = pressed(before, "d").dtw_kernel is DtwKernel.PYTHON
        takes_next: bool | None = True
        if is_slow:
            takes_next = await self._app.push_screen_wait(PlainPythonDialog(may_skip=True))
        if takes_next is None:
            return "d cancelled: the DTW kernel is unchanged"
        if takes_next:
            sentence = await self._app.source.press("d")
        else:
            answered_ns = self._pending.answered_ns
            if answered_ns is not None and self._app.clock_ns() - answered_ns < REPORTED_S * 1e9:
                await asyncio.sleep(REPORTED_S)  # an outdated snapshot would undo the previous key
            wanted = replace(self._app.source.snapshot().toggles, dtw_kernel=DtwKernel.NUMBA)
            sentence = f"d: {await self._app.source.set_toggles(wanted)}"
        # The next `d` must see this kernel in the snapshot, or it could select plain Python without confirmation.
        for _ in range(REPORT_POLLS):
            if self._app.source.snapshot().toggles.dtw_kernel is not before.dtw_kernel:
                break
            await asyncio.sleep(2 * REPORTED_S / REPORT_POLLS)
        return sentence

    def _key_answered(self, key: str, sentence: str) -> None:
        self._pending.keys.remove(key)
        self._pending.answered_ns = self._app.clock_ns()
        self._app.say(sentence)

    def _key_failed(self, key: str, reason: str) -> None:
        self._pending.keys.remove(key)
        self._app.notify(reason, title=f"key {key} failed", severity="error", timeout=10, markup=False)
        self._app.redraw()

    def take_or_give_up_control(self) -> None:
        if self._app.source.read_only:
            self._app.say("this monitor is read-only")
            return
        holder = self._app.source.snapshot().in_control
        mine = holder is not None and holder.operator == self._app.swarm.operator
        if mine:
            question = "Give up control? Any operator may then change the swarm."
        else:
            question = "Take control? Other operators' toggles, experiments and faults are then refused."
        change = partial(self._change_control, mine)
        ask_first(self._app, question, partial(self._app.start_work, change, group="control", exclusive=True))

    async def _change_control(self, mine: bool) -> None:
        try:
            sentence = await (self._app.swarm.give_up_control() if mine else self._app.swarm.take_control())
        except Exception as error:  # report any error and keep the monitor running
            sentence = f"control: {error}"
        self._app.post_message(Noted(sentence))

    def notice_control(self, holder: InControl | None) -> None:
        """Warn the user if another operator has taken control, because this monitor's keys are then refused."""
        mine = holder is not None and holder.operator == self._app.swarm.operator
        if self._was_in_control and holder is not None and not mine:
            said = f"{holder} has taken control: press C to take it back before using toggles, experiments or faults"
            self._app.notify(said, title="no longer in control", severity="warning", timeout=15, markup=False)
        self._was_in_control = mine
