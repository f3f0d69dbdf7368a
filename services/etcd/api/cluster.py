"""Members, cluster version and downgrade, as far as they are part of the replicated state."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from services.etcd.api import membership_pb2
from services.etcd.api.errors import EtcdError, Refusal


@dataclass(frozen=True, slots=True)
class Member:
    """One member; `name` is empty until it has started and told it."""

    member_id: int
    peer_urls: tuple[str, ...]
    is_learner: bool = False
    name: str = ""
    client_urls: tuple[str, ...] = ()

    @property
    def started(self) -> bool:
        """Whether the member has ever published itself."""
        return bool(self.name)

    def to_proto(self) -> membership_pb2.Member:
        """As entries and snapshots carry it."""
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
        """The reverse of `to_proto`."""
        return cls(
            message.ID,
            tuple(message.raft_attributes.peer_urls),
            message.raft_attributes.is_learner,
            message.member_attributes.name,
            tuple(message.member_attributes.client_urls),
        )


class Cluster:
    """The members as of the applied index.

    The `check_…` methods are for those who want to propose a change; `add`, `remove`,
    `update` and `promote` carry out what was agreed upon and are deterministic.
    """

    def __init__(self, members: Iterable[Member] = (), removed: Iterable[int] = ()) -> None:
        self._members = {member.member_id: member for member in members}
        self._removed = set(removed)
        self.learners: frozenset[int] = frozenset()
        """Members without a vote."""
        self._note_learners()
        self.version = ""
        """Of the cluster, such as `3.5.0`; empty until the leader has set it."""
        self.downgrade_target = ""
        """Empty when no downgrade is under way."""

    @property
    def members(self) -> tuple[Member, ...]:
        """All members, sorted by ID."""
        return tuple(self._members[member_id] for member_id in sorted(self._members))

    @property
    def removed(self) -> frozenset[int]:
        """Members that may never come back."""
        return frozenset(self._removed)

    def get(self, member_id: int) -> Member | None:
        """The member, or None."""
        return self._members.get(member_id)

    # --- before a proposal

    def check_add(self, member: Member, max_learners: int = 1) -> None:
        """Raises EtcdError: the member cannot be added."""
        self._check_not_removed(member.member_id)
        if member.member_id in self._members:
            raise EtcdError(Refusal.MEMBER_EXISTS)
        self._check_urls_free(member)
        if member.is_learner and len(self.learners) >= max_learners:
            raise EtcdError(Refusal.TOO_MANY_LEARNERS)

    def check_remove(self, member_id: int) -> None:
        """Raises EtcdError: there is no such member."""
        self._existing(member_id)

    def check_update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Raises EtcdError: there is no such member, or a URL is another's."""
        self._check_urls_free(replace(self._existing(member_id), peer_urls=peer_urls))

    def check_promote(self, member_id: int) -> None:
        """Raises EtcdError: there is no such member, or it is no learner."""
        if not self._existing(member_id).is_learner:
            raise EtcdError(Refusal.MEMBER_NOT_LEARNER)

    def _existing(self, member_id: int) -> Member:
        self._check_not_removed(member_id)
        member = self._members.get(member_id)
        if member is None:
            raise EtcdError(Refusal.MEMBER_NOT_FOUND)
        return member

    def _check_not_removed(self, member_id: int) -> None:
        if member_id in self._removed:
            raise EtcdError(Refusal.MEMBER_NOT_FOUND)

    def _check_urls_free(self, member: Member) -> None:
        for other in self._members.values():
            if other.member_id != member.member_id and set(other.peer_urls) & set(member.peer_urls):
                raise EtcdError(Refusal.PEER_URL_EXISTS)

    # --- after agreement

    def _note_learners(self) -> None:
        members = self._members.values()
        self.learners = frozenset(member.member_id for member in members if member.is_learner)

    def add(self, member: Member) -> None:
        """A member joins."""
        self._members[member.member_id] = member
        self._note_learners()

    def remove(self, member_id: int) -> None:
        """A member leaves, for ever."""
        self._members.pop(member_id, None)
        self._removed.add(member_id)
        self._note_learners()

    def update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """A member's peer URLs change."""
        if member_id in self._members:
            self._members[member_id] = replace(self._members[member_id], peer_urls=peer_urls)

    def promote(self, member_id: int) -> None:
        """A learner becomes a voter."""
        if member_id in self._members:
            self._members[member_id] = replace(self._members[member_id], is_learner=False)
            self._note_learners()

    def publish(self, member_id: int, name: str, client_urls: tuple[str, ...]) -> None:
        """A member tells its name and client URLs; those of removed members are ignored."""
        if member_id in self._members:
            self._members[member_id] = replace(
                self._members[member_id], name=name, client_urls=client_urls
            )

    def set_version(self, version: str) -> None:
        """Record the version that the leader has decided on."""
        self.version = version

    def set_downgrade(self, target: str) -> None:
        """Begin a downgrade; an empty target cancels it."""
        self.downgrade_target = target


def allowed_downgrade(version: str) -> str:
    """The cluster version that a cluster of `version` may go down to: one minor less."""
    major, minor, _ = (int(part) for part in version.split("."))
    return f"{major}.{minor - 1}.0"


def cluster_version_of(text: str) -> str:
    """The cluster version (`major.minor.0`) that a downgrade target means.

    Raises EtcdError: WRONG_DOWNGRADE_FORMAT.
    """
    parts = text.partition("+")[0].partition("-")[0].split(".")
    if len(parts) not in (2, 3) or not all(part.isascii() and part.isdigit() for part in parts):
        raise EtcdError(Refusal.WRONG_DOWNGRADE_FORMAT)
    return f"{int(parts[0])}.{int(parts[1])}.0"
