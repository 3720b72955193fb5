"""A Raft follower (§5.3): appends the entries from its term's leader if they match its log."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from net.consensus.outbox import Outbox
from net.consensus.raft.election import RaftElection
from net.consensus.raft.state import RaftState
from net.messages import AppendEntries, AppendEntriesReply, Entry


class RaftFollower:
    def __init__(self, state: RaftState, election: RaftElection, out: Outbox) -> None:
        self._state = state
        self._election = election
        self._out = out

    def on_append(self, message: AppendEntries, now: float) -> None:
        """Handle AppendEntries: follow its sender unless the term is stale, and append entries that match the log."""
        state = self._state
        if message.term < state.term:
            # The sender may lead the new term too, where the same round number would extend its lease.
            self._refuse_append(replace(message, round=0), state.log.last_index + 1)
            return
        if message.term > state.term or state.role != "follower" or state.leader != message.leader:
            if state.role == "leader" and message.term == state.term:
                raise RuntimeError(
                    f"Raft safety violation: nodes {state.node} and {message.leader} both lead term {state.term}"
                )
            self._election.become_follower(message.term, message.leader, now)
        self._election.hear_leader(now)
        previous = message.prev_log_index
        if previous > state.log.last_index:
            self._refuse_append(message, state.log.last_index + 1)
            return
        # Committed entries always match the leader's (§5.4.3), including those below the base of this log.
        if previous > state.commit_index and state.log.term_at(previous) != message.prev_log_term:
            conflict = max(state.log.first_index_of_term(previous), state.commit_index + 1)
            self._refuse_append(message, conflict)
            return
        self._take_entries(message.entries)
        match_index = previous + len(message.entries)
        # A commit push (round 0) needs no reply: only heartbeats and entries are acknowledged.
        if message.entries or message.round:
            self._reply_append(message, True, match_index, 0)
        if min(message.leader_commit, match_index) > state.commit_index:
            state.commit_to(min(message.leader_commit, match_index), hint=not message.entries)
        elif not message.entries:
            state.hint_commit()

    def install(self, entries: Sequence[Entry], now: float) -> None:
        state = self._state
        fresh = tuple(entry for entry in entries if entry.index > state.commit_index)
        if fresh and fresh[0].index == state.commit_index + 1:
            if state.role != "follower":
                self._election.become_follower(state.term, None, now)
            self._take_entries(fresh)
            state.commit_to(fresh[-1].index, hint=True)

    def _take_entries(self, entries: tuple[Entry, ...]) -> None:
        """Append the new entries, truncating a conflicting uncommitted tail first (§5.3)."""
        state = self._state
        for offset, entry in enumerate(entries):
            if entry.index <= state.commit_index or state.log.term_at(entry.index) == entry.term:
                continue
            fresh = entries[offset:]
            state.log.put(entry.index, fresh)
            state.persist_entries(entry.index, fresh)
            return

    def _refuse_append(self, message: AppendEntries, conflict_index: int) -> None:
        self._reply_append(message, False, 0, conflict_index)

    def _reply_append(self, message: AppendEntries, success: bool, match_index: int, conflict_index: int) -> None:
        state = self._state
        number, voting = state.epoch.number, state.voting
        self._out.send(
            message.leader,
            AppendEntriesReply(
                number, state.term, state.node, success, match_index, conflict_index, message.round, voting
            ),
        )
