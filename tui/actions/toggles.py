"""Keys that change the running swarm: toggles and control. Sends each and shows the response."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import cached_property, partial

from textual import work

from core.model.records import InControl
from core.model.toggles import SWITCH_OF_KEY, DtwKernel, Toggles, pressed
from tui.actions.undo import REPORT_POLLS, UndoStack
from tui.dialogs.new_code import PlainPythonDialog, after_warning, warning_before
from tui.dialogs.venue import ask_first, is_confirmed, must_ask, switch_question
from tui.keys import UNDO
from tui.messages import ControlAnswered, KeyAnswered, KeyFailed, SettingKept
from tui.monitor_base import MonitorBase, said_of

KEYS_WAITING = 32
"""Maximum number of toggle keys awaiting a response; further keys are refused."""
REPORTED_S = 1.0
"""Nodes report a change of the toggles within this time, also to a monitor with slowed pushes."""


class ToggleActions(MonitorBase):
    """Handles the toggle keys, and the key that takes or gives up control of the swarm."""

    @cached_property
    def _undo_stack(self) -> UndoStack:
        return UndoStack(self._client, self._clock_ns, REPORTED_S)

    def action_press(self, key: str) -> None:
        if len(self._asked) >= KEYS_WAITING:
            self._say(f"{key} ignored: {KEYS_WAITING} keys are still waiting for a response")
            return
        if self._pairing:
            self._say(f"{key} ignored: an A/B profile is running")
            return
        if self._experiments.running is not None:
            self._say(f"{key} ignored: an experiment sets the toggles; press a to stop it")
            return
        if key in SWITCH_OF_KEY and key not in self._live.snapshot.loop.keys:
            self._say(f"{key} is for a switch of your own strategy; see docs/guides/strategy.md")
            return
        if key == UNDO:  # its question depends on the keys that are still waiting
            self._ask_for(key)
            return
        before = self._undo_stack.expected()
        question = switch_question(before, pressed(before, key), self._live.snapshot.loop)
        ask_first(self, question, partial(self._press_from, before, key))

    def _press_from(self, before: Toggles, key: str) -> None:
        """Press `key`, unless it would no longer do what the user confirmed for the toggles `before`."""
        if must_ask(self) and (self._asked or self._undo_stack.expected() != before):
            self._say(f"{key} was not sent: another change came first; press it again")
        elif key == "d":  # its warning depends on the keys that are still waiting
            self._ask_for(key)
        else:
            after_warning(self, (key,), partial(self._ask_for, key))

    def _ask_for(self, key: str) -> None:
        self._asked.append(key)
        self._send_key(key)
        self.redraw()

    @work(group="keys", exit_on_error=False)
    async def _send_key(self, key: str) -> None:
        """Send a toggle key to the swarm. Keys are sent one at a time, in the order in which they were pressed."""
        async with self._press_order:
            try:
                sentence = await self._apply_key(key)
            except Exception as error:  # report any error and keep the monitor running
                self.post_message(KeyFailed(key, said_of(error)))
            else:
                self.post_message(KeyAnswered(key, sentence))

    async def _apply_key(self, key: str) -> str:
        if key == UNDO:
            return await self._undo_stack.undo(self._confirm_toggles)
        before = self._undo_stack.expected()
        if key == "d" and not self._client.read_only:
            sentence = await self._next_kernel()
            after = replace(before, dtw_kernel=self._client.snapshot().toggles.dtw_kernel)
        else:
            sentence = await self._client.press(key)
            after = pressed(before, key)
        self._undo_stack.add(before, after)
        return sentence

    def on_setting_kept(self, message: SettingKept) -> None:
        self._undo_stack.add(message.before, message.after)

    def _can_undo(self, present: Toggles) -> bool:
        is_busy = self._pairing or self._experiments.running is not None
        return not is_busy and self._undo_stack.can_undo(present)

    async def _confirm_toggles(self, wanted: Toggles) -> bool:
        snapshot = self._client.snapshot()
        if not await is_confirmed(self, switch_question(snapshot.toggles, wanted, snapshot.loop)):
            return False
        dialog = warning_before(self, wanted)
        if dialog is None:
            return True
        is_accepted: bool = await self.push_screen_wait(dialog)
        return is_accepted

    async def _next_kernel(self) -> str:
        """Switch to the next DTW kernel, and return a status message. If that is the slow plain Python kernel, first
        ask the user whether to use it or skip it."""
        before = self._client.snapshot().toggles
        is_slow = pressed(before, "d").dtw_kernel is DtwKernel.PYTHON
        takes_next: bool | None = await self.push_screen_wait(PlainPythonDialog(may_skip=True)) if is_slow else True
        if takes_next is None:
            return "d cancelled: the DTW kernel is unchanged"
        if takes_next:
            sentence = await self._client.press("d")
        else:
            if self._answered_ns is not None and self._clock_ns() - self._answered_ns < REPORTED_S * 1e9:
                await asyncio.sleep(REPORTED_S)  # an outdated snapshot would undo the previous key
            wanted = replace(self._client.snapshot().toggles, dtw_kernel=DtwKernel.NUMBA)
            sentence = f"d: {await self._client.set_toggles(wanted)}"
        # The next `d` must see this kernel in the snapshot, or it could select plain Python without confirmation.
        for _ in range(REPORT_POLLS):
            if self._client.snapshot().toggles.dtw_kernel is not before.dtw_kernel:
                break
            await asyncio.sleep(2 * REPORTED_S / REPORT_POLLS)
        return sentence

    def on_key_answered(self, message: KeyAnswered) -> None:
        self._asked.remove(message.key)
        self._answered_ns = self._clock_ns()
        self._say(message.sentence)

    def on_key_failed(self, message: KeyFailed) -> None:
        self._asked.remove(message.key)
        self.notify(message.reason, title=f"key {message.key} failed", severity="error", timeout=10, markup=False)
        self.redraw()

    def action_control(self) -> None:
        if self._client.read_only:
            self._say("this monitor is read-only")
            return
        holder = self._client.snapshot().in_control
        mine = holder is not None and holder.operator == self.swarm.operator
        if mine:
            question = "Give up control? Any operator may then change the swarm."
        else:
            question = "Take control? Other operators' toggles, experiments and faults are then refused."
        ask_first(self, question, partial(self._change_control, mine))

    @work(group="control", exclusive=True, exit_on_error=False)
    async def _change_control(self, mine: bool) -> None:
        try:
            sentence = await (self.swarm.give_up_control() if mine else self.swarm.take_control())
        except Exception as error:  # report any error and keep the monitor running
            sentence = f"control: {error}"
        self.post_message(ControlAnswered(sentence))

    def _notice_control(self, holder: InControl | None) -> None:
        """Warn the user if another operator has taken control, because this monitor's keys are then refused."""
        mine = holder is not None and holder.operator == self.swarm.operator
        if self._was_in_control and holder is not None and not mine:
            said = f"{holder} has taken control: press C to take it back before using toggles, experiments or faults"
            self.notify(said, title="no longer in control", severity="warning", timeout=15, markup=False)
        self._was_in_control = mine

    def on_control_answered(self, message: ControlAnswered) -> None:
        self._say(message.sentence)
