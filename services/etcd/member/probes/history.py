"""The history ID, which tells clusters with the same cluster ID apart.

Members that are founded, or restored from one snapshot, must compute the same cluster ID without
talking to each other. Doing the same again therefore repeats the ID, and raft would take the two
logs for one. The history ID is a hash of the first committed entry that publishes a member's
client URLs. That entry has a timestamp, so it differs each time. A member that never sees it takes
a peer's ID. `--force-new-cluster` counts as a founding.
"""

from __future__ import annotations

import hashlib
import logging
from dataclasses import replace

from services.etcd.api.internal_pb2 import InternalRaftRequest
from services.etcd.member.peer_rpc import Payload
from services.etcd.member.replication.replica import Replica
from services.etcd.raft.model import Entry
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir, Identity

log = logging.getLogger("strake.etcd.server")

_SCAN_BYTES = 1 << 20


class History:
    """One member's history ID. Create it before any entry is applied."""

    def __init__(
        self, data: DataDir, identity: Identity, replica: Replica, machine: StateMachine
    ) -> None:
        self._data = data
        self._identity = identity
        self._replica = replica
        is_founding = not any(member.client_urls for member in machine.cluster.members)
        self._founded_at = machine.index if is_founding else 0
        """The index of the founding snapshot, or 0 if the log does not start there."""
        self._scanned = self._founded_at
        """The index up to which the log has been searched for the publishing entry."""
        founders = [member.member_id for member in machine.cluster.members]
        self._founds_alone = is_founding and founders == [identity.member]
        self._foreign: set[str] = set()
        """History IDs that have proved to be of other clusters while the own ID is unknown."""

    def current_id(self) -> str:
        """Return the ID, or "" while it is unknown."""
        while (
            not self._identity.history
            and self._can_scan()
            and self._scanned < self._replica.applied
        ):
            end = self._replica.applied + 1
            for entry in self._replica.storage.entries(self._scanned + 1, end, _SCAN_BYTES):
                self._scanned = entry.index
                if _publishes(entry):
                    self._store(hashlib.sha256(entry.data).hexdigest()[:16])
                    break
        return self._identity.history

    def differs(self, response: Payload) -> bool:
        """Return whether a peer's response to `members` proves that it has another history."""
        theirs: str = response.get("history", "")
        if not theirs:
            return False
        if own := self.current_id():
            return own != theirs
        if self._founds_alone and self._can_scan():
            return True  # Nobody else can know its ID before it does.
        # If this member has no entry after the founding, it cannot have published its URLs. A peer
        # that lists them knows an earlier holder of this member's ID.
        never_ran = 0 < self._founded_at == self._replica.storage.last_index()
        published = {
            int(member["id"], 16) for member in response["members"] if member["clientURLs"]
        }
        if never_ran and self._identity.member in published:
            self._foreign.add(theirs)
        return theirs in self._foreign

    def adopt(self, history: str) -> None:
        """Take the ID of a peer with the same leader, if the local log cannot tell."""
        if history and not self.current_id() and not self._can_scan():
            self._store(history)

    def _can_scan(self) -> bool:
        """Return whether the log has every entry since the founding that is yet to be searched."""
        return self._founded_at > 0 and self._replica.storage.first_index() <= self._scanned + 1

    def _store(self, history: str) -> None:
        self._identity = replace(self._identity, history=history)
        try:
            self._data.write_identity(self._identity)
        except OSError as error:  # The next start finds the ID again.
            log.warning("cannot record the history ID: %s", error)


def _publishes(entry: Entry) -> bool:
    if entry.type:  # A membership change, and not a normal entry.
        return False
    request = InternalRaftRequest.FromString(entry.data)
    return bool(request.cluster_member_attr_set.member_attributes.client_urls)
