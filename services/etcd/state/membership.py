"""The replicated cluster state: members, cluster version and downgrade target."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from services.etcd.api import membership_pb2
from services.etcd.api.errors import ErrorCode, EtcdError


@dataclass(frozen=True, slots=True)
class Member:
    """A cluster member. `name` is empty until the member has started and published it."""

    member_id: int
    peer_urls: tuple[str, ...]
    is_learner: bool = False
    name: str = ""
    client_urls: tuple[str, ...] = ()

    @property
    def started(self) -> bool:
        """Whether the member has published its name, which it does on its first start."""
        return bool(self.name)

    def to_proto(self) -> membership_pb2.Member:
        """Return the protobuf message that is stored in Raft entries and snapshots."""
        return membership_pb2.Member(
            ID=self.member_id,
            raft_attributes=membership_pb2.RaftAttributes(
                peer_urls=self.peer_urls, is_learner=self.is_learner
            ),
            member_attributes=membership_pb2.Attributes(
                name=self.name, client_urls=self.client_urls
            ),
        )

    @classmethod
    def from_proto(cls, message: membership_pb2.Member) -> Member:
        """Create a member from its protobuf message."""
        return cls(
            message.ID,
            tuple(message.raft_attributes.peer_urls),
            message.raft_attributes.is_learner,
            message.member_attributes.name,
            tuple(message.member_attributes.client_urls),
        )


class ClusterState:
    """The cluster membership as of the applied index.

    The `check_*` methods validate a change before it is proposed. `add`, `remove`, `update` and
    `promote` apply a committed change and are deterministic.
    """

    def __init__(self, members: Iterable[Member] = (), removed: Iterable[int] = ()) -> None:
        self._members = {member.member_id: member for member in members}
        self._removed = set(removed)
        self.learners: frozenset[int] = frozenset()
        """The IDs of the non-voting members."""
        self._update_learners()
        self.version = ""
        """The cluster version, such as `3.5.0`. Empty until the leader has set it."""
        self.downgrade_target = ""
        """The version being downgraded to, or empty if no downgrade is in progress."""

    @property
    def members(self) -> tuple[Member, ...]:
        """All members, sorted by ID."""
        return tuple(self._members[member_id] for member_id in sorted(self._members))

    @property
    def removed(self) -> frozenset[int]:
        """The IDs of removed members, which can never rejoin."""
        return frozenset(self._removed)

    def get(self, member_id: int) -> Member | None:
        """Return the member with this ID, or None."""
        return self._members.get(member_id)

    # --- validation before a proposal

    def check_add(self, member: Member, max_learners: int = 1) -> None:
        """Raise EtcdError if the member cannot be added."""
        self._check_not_removed(member.member_id)
        if member.member_id in self._members:
            raise EtcdError(ErrorCode.MEMBER_EXISTS)
        self._check_urls_free(member)
        if member.is_learner and len(self.learners) >= max_learners:
            raise EtcdError(ErrorCode.TOO_MANY_LEARNERS)

    def check_remove(self, member_id: int) -> None:
        """Raise EtcdError if the member does not exist."""
        self._existing(member_id)

    def check_update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Raise EtcdError if the member does not exist or another member has one of the URLs."""
        self._check_urls_free(replace(self._existing(member_id), peer_urls=peer_urls))

    def check_promote(self, member_id: int) -> None:
        """Raise EtcdError if the member does not exist or is not a learner."""
        if not self._existing(member_id).is_learner:
            raise EtcdError(ErrorCode.MEMBER_NOT_LEARNER)

    def _existing(self, member_id: int) -> Member:
        self._check_not_removed(member_id)
        member = self._members.get(member_id)
        if member is None:
            raise EtcdError(ErrorCode.MEMBER_NOT_FOUND)
        return member

    def _check_not_removed(self, member_id: int) -> None:
        if member_id in self._removed:
            raise EtcdError(ErrorCode.MEMBER_NOT_FOUND)

    def _check_urls_free(self, member: Member) -> None:
        for other in self._members.values():
            if other.member_id != member.member_id and set(other.peer_urls) & set(member.peer_urls):
                raise EtcdError(ErrorCode.PEER_URL_EXISTS)

    # --- committed changes

    def _update_learners(self) -> None:
        members = self._members.values()
        self.learners = frozenset(member.member_id for member in members if member.is_learner)

    def add(self, member: Member) -> None:
        """Add a member."""
        self._members[member.member_id] = member
        self._update_learners()

    def remove(self, member_id: int) -> None:
        """Remove a member permanently."""
        self._members.pop(member_id, None)
        self._removed.add(member_id)
        self._update_learners()

    def update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Set the peer URLs of a member."""
        if member_id in self._members:
            self._members[member_id] = replace(self._members[member_id], peer_urls=peer_urls)

    def promote(self, member_id: int) -> None:
        """Promote a learner to a voting member."""
        if member_id in self._members:
            self._members[member_id] = replace(self._members[member_id], is_learner=False)
            self._update_learners()

    def publish(self, member_id: int, name: str, client_urls: tuple[str, ...]) -> None:
        """Set a member's name and client URLs. Does nothing if the member has been removed."""
        if member_id in self._members:
            self._members[member_id] = replace(
                self._members[member_id], name=name, client_urls=client_urls
            )

    def set_version(self, version: str) -> None:
        """Set the cluster version that the leader has chosen."""
        self.version = version

    def set_downgrade(self, target: str) -> None:
        """Start a downgrade, or cancel it if `target` is empty."""
        self.downgrade_target = target


def allowed_downgrade(version: str) -> str:
    """Return the only valid downgrade target for `version`: the previous minor version."""
    major, minor, _ = (int(part) for part in version.split("."))
    return f"{major}.{minor - 1}.0"


def cluster_version_of(text: str) -> str:
    """Normalise a downgrade target to a cluster version, `major.minor.0`.

    Raises EtcdError (WRONG_DOWNGRADE_FORMAT) if `text` is not a version.
    """
    numbers = text.partition("+")[0].partition("-")[0]  # 3.5.0-rc.1+build becomes 3.5.0
    parts = numbers.split(".")
    if len(parts) not in (2, 3) or not all(part.isascii() and part.isdigit() for part in parts):
        raise EtcdError(ErrorCode.WRONG_DOWNGRADE_FORMAT)
    return f"{int(parts[0])}.{int(parts[1])}.0"
