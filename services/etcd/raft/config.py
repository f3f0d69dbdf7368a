"""Node settings, validated on construction."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from services.etcd.raft.errors import ConfigError
from services.etcd.raft.model import NO_LIMIT, NONE, is_local_target
from services.etcd.raft.storage import Storage


class ReadMode(Enum):
    """The way in which the leader guarantees that a read is linearizable.

    SAFE confirms leadership with a quorum for every read.

    LEASE assumes that no other leader can be elected within one election timeout of the last
    response from a quorum. This requires that clock drift stays within the randomised range of the
    election timeout, and that a restarted node does not vote for one election timeout.
    """

    SAFE = "safe"
    LEASE = "lease-based"


class Logger(Protocol):
    """The logging interface that Raft uses. `logging.Logger` satisfies it."""

    def debug(self, msg: str, *args: object) -> None: ...
    def info(self, msg: str, *args: object) -> None: ...
    def warning(self, msg: str, *args: object) -> None: ...


class NullLogger:
    """A logger that drops every message."""

    def debug(self, msg: str, *args: object) -> None: ...
    def info(self, msg: str, *args: object) -> None: ...
    def warning(self, msg: str, *args: object) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The settings of a node. Times are in ticks and sizes in bytes.

    Attributes:
        random_below: given n, returns an integer from 0 to n - 1. This is the only source of
            randomness.
        applied: the last index that the host had applied before a restart.
        async_storage_writes: request storage work through messages to the local append and apply
            threads, instead of through `Ready` and `advance`.
        max_message_size: the limit on the encoded size of the entries in one append message. 0
            means one entry per message.
        max_committed_size: the limit on the encoded size of the entries that have been passed to
            the host but not yet applied. 0 means `max_message_size`.
        max_uncommitted_size: the limit on the payload size of the leader's uncommitted entries. 0
            means no limit.
        max_inflight_messages: the limit on unacknowledged append messages per follower.
        max_inflight_bytes: the limit on unacknowledged bytes per follower. 0 means no limit.
        disable_conf_change_validation: accept every proposed configuration change. This is for
            hosts that validate changes themselves.
        step_down_on_removal: make a leader step down once it is no longer a voter. Nodes that have
            not learned of the removal may then be unable to elect a leader, so transfer leadership
            first.

    Raises:
        ConfigError: a setting is invalid.
    """

    id: int
    storage: Storage
    random_below: Callable[[int], int]
    election_tick: int = 10
    heartbeat_tick: int = 1
    applied: int = 0
    async_storage_writes: bool = False
    max_message_size: int = 1 << 20
    max_committed_size: int = 0
    max_uncommitted_size: int = 0
    max_inflight_messages: int = 256
    max_inflight_bytes: int = 0
    check_quorum: bool = False
    pre_vote: bool = False
    read_mode: ReadMode = ReadMode.SAFE
    disable_proposal_forwarding: bool = False
    disable_conf_change_validation: bool = False
    step_down_on_removal: bool = False
    logger: Logger = field(default_factory=NullLogger)

    def __post_init__(self) -> None:
        if self.id == NONE or is_local_target(self.id):
            raise ConfigError("node ID must be set and must not be a local thread ID")
        if self.heartbeat_tick <= 0:
            raise ConfigError("heartbeat tick must be greater than 0")
        if self.election_tick <= self.heartbeat_tick:
            raise ConfigError("election tick must be greater than heartbeat tick")
        if self.max_inflight_messages <= 0:
            raise ConfigError("max inflight messages must be greater than 0")
        if self.max_inflight_bytes and self.max_inflight_bytes < self.max_message_size:
            raise ConfigError("max inflight bytes must be at least max message size")
        if self.read_mode is not ReadMode.SAFE and not self.check_quorum:
            raise ConfigError("lease-based reads require check quorum")

    @property
    def committed_limit(self) -> int:
        """`max_committed_size`, or `max_message_size` if it is 0."""
        return self.max_committed_size or self.max_message_size

    @property
    def uncommitted_limit(self) -> int:
        """`max_uncommitted_size`, or NO_LIMIT if it is 0."""
        return self.max_uncommitted_size or NO_LIMIT
