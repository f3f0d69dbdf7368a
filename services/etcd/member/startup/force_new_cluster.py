"""`--force-new-cluster`: recover from permanent quorum loss as a single-member cluster.

All entries in this member's log are applied, including entries that it does not know to be
committed, because other members may have acknowledged them to clients. The other members are
removed. The cluster keeps its ID, but starts a new history (see `member.probes.history`), which
also keeps out the earlier members that this one has never heard of.
"""

from __future__ import annotations

import contextlib
import logging
from dataclasses import replace

from services.etcd.api.errors import EtcdError
from services.etcd.member import conf_changes
from services.etcd.member.startup.bootstrap import StartState, begin_log
from services.etcd.raft.confchange import ConfChange, change_of_entry
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir

log = logging.getLogger("strake.etcd.server")

_NO_SIZE_LIMIT = 1 << 62


def force_single_member(
    data: DataDir, machine: StateMachine, start_state: StartState
) -> StartState:
    """Apply the entire log and remove all other members. Raises StorageError."""
    own = start_state.identity.member
    state, _ = start_state.storage.initial_state()
    apply_log(machine, start_state)
    index = max(machine.index, 1)
    term = max(state.term, machine.term, 1)
    for member in machine.cluster.members:
        if member.member_id != own:
            log.warning("removing member %x", member.member_id)
            machine.cluster.remove(member.member_id)
    machine.cluster.promote(own)
    # The entry with which the member publishes itself again determines the new history ID.
    machine.cluster.publish(own, start_state.identity.name, ())
    identity = replace(start_state.identity, history="")
    data.write_identity(identity)
    return begin_log(data, machine, identity, start_state.wal, index, term, resets=True)


def apply_log(machine: StateMachine, start_state: StartState) -> None:
    """Apply every entry of the log, committed or not."""
    storage = start_state.storage
    first = max(start_state.applied + 1, storage.first_index())
    last = storage.last_index()
    if last < first:
        return
    for entry in storage.entries(first, last + 1, _NO_SIZE_LIMIT):
        change = change_of_entry(entry)
        if change is None:
            machine.apply(entry.index, entry.term, entry.data, 0.0)
            continue
        machine.skip(entry.index, entry.term)
        if isinstance(change, ConfChange):
            with contextlib.suppress(EtcdError):  # every member would reject this change too
                conf_changes.check(machine.cluster, change)
                conf_changes.apply(machine.cluster, change)
