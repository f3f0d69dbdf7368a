"""Mutation tests for the simulator: deliberate Raft bugs that it must detect.

Each function monkeypatches the implementation to violate one rule. Every function is listed in
either `MUTATIONS` or `UNDETECTED`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

from services.etcd.raft import (
    dispatch,
    election,
    leader,
    membership,
    read_index,
    replication,
    state,
)
from services.etcd.raft.log import Log
from services.etcd.raft.model import Entry, Message, MessageType, Ready, Snapshot
from services.etcd.raft.node import Node
from services.etcd.raft.quorum import INFINITY, JointConfig, VoteResult, majority
from services.etcd.raft.reads import PendingRead, ReadTracker
from services.etcd.raft.state import Raft
from services.etcd.raft.tracker import Progress
from services.etcd.raft.tracker.tracker import ProgressTracker
from services.etcd.raft.unstable import Unstable


class Patch(Protocol):
    """The subset of pytest's MonkeyPatch that the mutations use."""

    def setattr(self, target: Any, name: str, value: Any) -> None:
        """Set an attribute until the test ends."""

    def setitem(self, mapping: Any, key: Any, value: Any) -> None:
        """Set an item until the test ends."""


Mutation = Callable[[Patch], None]

# --- elections


def vote_twice(patch: Patch) -> None:
    original = dispatch._COMMON_HANDLERS[MessageType.VOTE]

    def vote(r: Raft, message: Message) -> None:
        r.vote = 0
        original(r, message)

    patch.setitem(dispatch._COMMON_HANDLERS, MessageType.VOTE, vote)


def vote_for_shorter_logs(patch: Patch) -> None:
    original = dispatch._COMMON_HANDLERS[MessageType.VOTE]
    patch.setitem(
        dispatch._COMMON_HANDLERS,
        MessageType.VOTE,
        lambda r, message: original(r, message.replace(log_term=1 << 60)),
    )


def forget_votes_in_crashes(patch: Patch) -> None:
    original = Node.ready

    def ready(node: Node) -> Ready:
        found = original(node)
        found.must_sync = bool(found.entries)  # type: ignore[misc]
        return found

    patch.setattr(Node, "ready", ready)


def count_own_vote_before_sync(patch: Patch) -> None:
    original = election.campaign

    def campaign(r: Raft, kind: election.Campaign) -> None:
        original(r, kind)
        own = [message for message in r.messages_after_append if message.to == r.id]
        r.messages_after_append = [
            message for message in r.messages_after_append if message.to != r.id
        ]
        for message in own:
            dispatch.step(r, message)

    patch.setattr(election, "campaign", campaign)


def keep_votes_of_earlier_terms(patch: Patch) -> None:
    patch.setattr(ProgressTracker, "reset_votes", lambda tracker: None)


def win_with_half_the_votes(patch: Patch) -> None:
    def vote_result(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
        granted = sum(votes.get(voter, False) for voter in voters)
        refused = sum(voter in votes for voter in voters) - granted
        if 2 * granted >= len(voters):
            return VoteResult.WON
        return VoteResult.LOST if 2 * refused > len(voters) else VoteResult.PENDING

    patch.setattr(majority, "vote_result", vote_result)


def accept_stale_leaders(patch: Patch) -> None:
    original = election.accept_term

    def accept(r: Raft, message: Message) -> bool:
        return message.term < r.term or original(r, message)

    patch.setattr(election, "accept_term", accept)


def campaign_with_an_unapplied_change(patch: Patch) -> None:
    patch.setattr(election, "_has_unapplied_change", lambda r: False)


# --- logs


def keep_conflicts(patch: Patch) -> None:
    def find_conflict(log: Log, entries: list[Entry]) -> int:
        return min(len(entries), log.last_index() - entries[0].index + 1)

    patch.setattr(Log, "_find_conflict", find_conflict)


def skip_prev_term_check(patch: Patch) -> None:
    original = Log.accept_append

    def accept(
        log: Log, index: int, term: int, entries: Sequence[Entry], commit: int
    ) -> int | None:
        return original(log, index, log.term(index) or term, entries, commit)

    patch.setattr(Log, "accept_append", accept)


def respond_before_sync(patch: Patch) -> None:
    patch.setattr(state, "_DEFERRED", frozenset())


def count_own_entries_before_sync(patch: Patch) -> None:
    original = Raft.append

    def append(r: Raft, entries: Sequence[Entry]) -> bool:
        appended = original(r, entries)
        if appended:
            r.tracker.progress[r.id].acknowledge(entries[-1].index)
        return appended

    patch.setattr(Raft, "append", append)


def mark_overwritten_entries_stable(patch: Patch) -> None:
    original = Unstable.stable_to

    def stable_to(unstable: Unstable, index: int, term: int) -> bool:
        return original(unstable, index, unstable.term(index) or term)

    patch.setattr(Unstable, "stable_to", stable_to)


def accept_stale_storage_responses(patch: Patch) -> None:
    original = election._handle_stale_term

    def handle(r: Raft, message: Message) -> None:
        if message.type is MessageType.STORAGE_APPEND_RESP:
            dispatch._storage_append_response(r, message)
        else:
            original(r, message)

    patch.setattr(election, "_handle_stale_term", handle)


def restore_stale_snapshots(patch: Patch) -> None:
    def restore(r: Raft, snapshot: Snapshot) -> bool:
        state = snapshot.conf_state
        if r.id not in {*state.voters, *state.learners, *state.voters_outgoing}:
            return False
        r.log.restore(snapshot)
        r.restored_index = snapshot.index
        membership.restore_config(r, state)
        return True

    patch.setattr(membership, "restore_snapshot", restore)


# --- commitment


def commit_without_quorum(patch: Patch) -> None:
    def maybe_commit(log: Log, index: int, term: int) -> bool:
        before = log.committed
        log.commit_to(log.last_index())
        return log.committed > before

    patch.setattr(Log, "maybe_commit", maybe_commit)


def commit_earlier_terms_by_counting(patch: Patch) -> None:
    def maybe_commit(log: Log, index: int, term: int) -> bool:
        before = log.committed
        log.commit_to(min(index, log.last_index()))
        return log.committed > before

    patch.setattr(Log, "maybe_commit", maybe_commit)


def commit_one_short_of_a_majority(patch: Patch) -> None:
    def rank(acked: Iterable[int]) -> int:
        ranked = sorted(acked)
        return ranked[min((len(ranked) + 1) // 2, len(ranked) - 1)] if ranked else INFINITY

    patch.setattr(majority, "majority_rank", rank)
    patch.setattr(tracker_module(), "majority_rank", rank)


def tracker_module() -> Any:
    """Return the tracker module, which has its own imported reference to `majority_rank`."""
    from services.etcd.raft.tracker import tracker

    return tracker


def commit_with_learners(patch: Patch) -> None:
    def committed(tracker: ProgressTracker) -> int:
        return majority.majority_rank([pr.match for pr in tracker.progress.values()])

    patch.setattr(ProgressTracker, "committed", committed)


def keep_match_across_terms(patch: Patch) -> None:
    original = Progress.reset

    def reset(progress: Progress, next_index: int, match: int = 0) -> None:
        original(progress, next_index, min(max(match, progress.match), next_index - 1))

    patch.setattr(Progress, "reset", reset)


def commit_unmatched_entries(patch: Patch) -> None:
    original = Log.accept_append

    def accept(
        log: Log, index: int, term: int, entries: Sequence[Entry], commit: int
    ) -> int | None:
        last = original(log, index, term, entries, commit)
        if last is not None:
            log.commit_to(min(commit, log.last_index()))
        return last

    patch.setattr(Log, "accept_append", accept)


def send_commit_beyond_the_match(patch: Patch) -> None:
    original = replication.broadcast_heartbeat

    def broadcast(r: Raft) -> None:
        queued = len(r.messages)
        original(r)
        r.messages[queued:] = [m.replace(commit=r.log.committed) for m in r.messages[queued:]]

    patch.setattr(replication, "broadcast_heartbeat", broadcast)


# --- membership


def ignore_outgoing_voters(patch: Patch) -> None:
    def vote_result(voters: JointConfig, votes: Mapping[int, bool]) -> VoteResult:
        return majority.vote_result(voters.incoming, votes)

    def committed(tracker: ProgressTracker) -> int:
        voters = tracker.config.voters.incoming
        return majority.majority_rank([tracker.progress[node].match for node in voters])

    patch.setattr(JointConfig, "vote_result", vote_result)
    patch.setattr(ProgressTracker, "committed", committed)


def change_while_a_change_is_unapplied(patch: Patch) -> None:
    original = membership.validate_change

    def validate_change(r: Raft, entry: Entry) -> Entry:
        r.pending_conf_index = 0
        return original(r, entry)

    patch.setattr(membership, "validate_change", validate_change)


def change_before_the_first_commit(patch: Patch) -> None:
    original = Raft.become_leader

    def become(r: Raft) -> None:
        original(r)
        r.pending_conf_index = 0

    patch.setattr(Raft, "become_leader", become)


# --- reads


def read_without_quorum(patch: Patch) -> None:
    def handle(r: Raft, message: Message) -> None:
        read_index._respond(r, message, r.log.committed)

    patch.setitem(leader._HANDLERS, MessageType.READ_INDEX, handle)


def read_before_the_first_commit(patch: Patch) -> None:
    def request(r: Raft, message: Message) -> None:
        if read_index._is_sole_voter(r) or read_index._lease_holds(r):
            read_index._respond(r, message, r.log.committed)
        else:
            r.reads.add(r.log.committed, message)
            replication.broadcast_heartbeat(r)

    patch.setitem(leader._HANDLERS, MessageType.READ_INDEX, request)


def confirm_reads_with_stale_rounds(patch: Patch) -> None:
    def add(reads: ReadTracker, index: int, request: Message) -> None:
        reads.pending.append(PendingRead(0, index, request))

    original = ReadTracker.confirm

    def confirm(reads: ReadTracker, voters: JointConfig) -> list[PendingRead]:
        reads._confirmed = 0
        return original(reads, voters)

    patch.setattr(ReadTracker, "add", add)
    patch.setattr(ReadTracker, "confirm", confirm)


def read_as_sole_voter_after_removal(patch: Patch) -> None:
    def is_sole_voter(r: Raft) -> bool:
        voters = r.tracker.config.voters
        return len(voters.incoming) == 1 and not voters.outgoing

    patch.setattr(read_index, "_is_sole_voter", is_sole_voter)


def keep_lease_during_transfer(patch: Patch) -> None:
    patch.setattr(leader, "_send_timeout_now", lambda r, to: r.send(MessageType.TIMEOUT_NOW, to))


def lease_too_long(patch: Patch) -> None:
    patch.setattr(read_index, "_LEASE_MARGIN", -8)


def vote_during_lease(patch: Patch) -> None:
    patch.setattr(election, "_in_lease", lambda r: False)


MUTATIONS: tuple[Mutation, ...] = (
    vote_twice,
    vote_for_shorter_logs,
    forget_votes_in_crashes,
    count_own_vote_before_sync,
    keep_votes_of_earlier_terms,
    win_with_half_the_votes,
    accept_stale_leaders,
    keep_conflicts,
    skip_prev_term_check,
    respond_before_sync,
    count_own_entries_before_sync,
    restore_stale_snapshots,
    commit_without_quorum,
    commit_earlier_terms_by_counting,
    commit_one_short_of_a_majority,
    keep_match_across_terms,
    commit_unmatched_entries,
    commit_with_learners,
    send_commit_beyond_the_match,
    ignore_outgoing_voters,
    change_while_a_change_is_unapplied,
    change_before_the_first_commit,
    read_without_quorum,
    read_before_the_first_commit,
    confirm_reads_with_stale_rounds,
    read_as_sole_voter_after_removal,
    keep_lease_during_transfer,
    lease_too_long,
    vote_during_lease,
)
"""The mutations that the simulator is known to detect."""

UNDETECTED: tuple[Mutation, ...] = (
    campaign_with_an_unapplied_change,
    mark_overwritten_entries_stable,
    accept_stale_storage_responses,
)
"""The mutations that the simulator detects rarely or never.

`node_test` and `campaign_test` cover them with fixed message schedules.

Campaigning with an outdated configuration violates safety in about one seed in 3000: the node must
be two changes behind, and must win before it has applied the first change.

The other two mutations remove checks that back each other up: a storage response for entries that
have since been overwritten is nearly always from an earlier term as well. To get past the remaining
check, three writes must be queued on one disk, with entries from two leaders for the same index,
and a sync must happen between the writes. In addition, either the first leader must be elected
again, or the node must learn the second leader's term before it receives that leader's entry.
"""
