"""The table of etcd's errors: name, gRPC status code and message.

Clients match on the messages, so they are identical to those of etcd 3.5, including inconsistent
capitalisation. Code raises `EtcdError` with an entry of the table, and the transport returns its
status and message to the client.
"""

from __future__ import annotations

from enum import Enum

from services.lib.errors import StrakeError
from services.lib.transport.errors import GrpcError, Status


class ErrorCode(Enum):
    """An etcd error. Each value is a pair of gRPC status code and message."""

    # --- keys
    EMPTY_KEY = Status.INVALID_ARGUMENT, "etcdserver: key is not provided"
    KEY_NOT_FOUND = Status.INVALID_ARGUMENT, "etcdserver: key not found"
    VALUE_PROVIDED = Status.INVALID_ARGUMENT, "etcdserver: value is provided"
    LEASE_PROVIDED = Status.INVALID_ARGUMENT, "etcdserver: lease is provided"
    TOO_MANY_OPS = Status.INVALID_ARGUMENT, "etcdserver: too many operations in txn request"
    DUPLICATE_KEY = Status.INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"
    COMPACTED = Status.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"
    FUTURE_REVISION = (
        Status.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision is a future revision",
    )
    NO_SPACE = Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"

    # --- leases
    LEASE_NOT_FOUND = Status.NOT_FOUND, "etcdserver: requested lease not found"
    LEASE_EXISTS = Status.FAILED_PRECONDITION, "etcdserver: lease already exists"
    LEASE_TTL_TOO_LARGE = Status.OUT_OF_RANGE, "etcdserver: too large lease TTL"
    NOT_PRIMARY_LESSOR = Status.UNKNOWN, "not a primary lessor"

    # --- watches; these are sent only as the cancel_reason of a WatchResponse
    DUPLICATE_WATCH_ID = (
        Status.UNKNOWN,
        "mvcc: duplicate watch ID provided on the WatchStream",
    )
    EMPTY_WATCHER_RANGE = Status.UNKNOWN, "mvcc: watcher range is empty"

    # --- members
    MEMBER_EXISTS = Status.FAILED_PRECONDITION, "etcdserver: member ID already exist"
    PEER_URL_EXISTS = Status.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"
    # Upstream declares FAILED_PRECONDITION for the next two errors, but sends UNKNOWN.
    NOT_ENOUGH_STARTED = (
        Status.UNKNOWN,
        "etcdserver: re-configuration failed due to not enough started members",
    )
    TOO_MANY_REQUESTS = Status.UNKNOWN, "etcdserver: too many requests"
    MEMBER_BAD_URLS = Status.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"
    MEMBER_NOT_FOUND = Status.NOT_FOUND, "etcdserver: member not found"
    MEMBER_NOT_LEARNER = (
        Status.FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member",
    )
    LEARNER_NOT_READY = (
        Status.FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member which is in sync with leader",
    )
    TOO_MANY_LEARNERS = (
        Status.FAILED_PRECONDITION,
        "etcdserver: too many learner members in cluster",
    )

    # --- users and roles
    ROOT_USER_NOT_EXIST = Status.FAILED_PRECONDITION, "etcdserver: root user does not exist"
    ROOT_ROLE_NOT_EXIST = (
        Status.FAILED_PRECONDITION,
        "etcdserver: root user does not have root role",
    )
    USER_EXISTS = Status.FAILED_PRECONDITION, "etcdserver: user name already exists"
    USER_EMPTY = Status.INVALID_ARGUMENT, "etcdserver: user name is empty"
    USER_NOT_FOUND = Status.FAILED_PRECONDITION, "etcdserver: user name not found"
    ROLE_EXISTS = Status.FAILED_PRECONDITION, "etcdserver: role name already exists"
    ROLE_NOT_FOUND = Status.FAILED_PRECONDITION, "etcdserver: role name not found"
    ROLE_EMPTY = Status.INVALID_ARGUMENT, "etcdserver: role name is empty"
    AUTH_FAILED = (
        Status.INVALID_ARGUMENT,
        "etcdserver: authentication failed, invalid user ID or password",
    )
    NO_PASSWORD_USER = (
        Status.UNKNOWN,
        "auth: authentication failed, password was given for no password user",
    )
    PERMISSION_NOT_GIVEN = Status.INVALID_ARGUMENT, "etcdserver: permission not given"
    PERMISSION_DENIED = Status.PERMISSION_DENIED, "etcdserver: permission denied"
    ROLE_NOT_GRANTED = (
        Status.FAILED_PRECONDITION,
        "etcdserver: role is not granted to the user",
    )
    PERMISSION_NOT_GRANTED = (
        Status.FAILED_PRECONDITION,
        "etcdserver: permission is not granted to the role",
    )
    AUTH_NOT_ENABLED = (
        Status.FAILED_PRECONDITION,
        "etcdserver: authentication is not enabled",
    )
    INVALID_AUTH_TOKEN = Status.UNAUTHENTICATED, "etcdserver: invalid auth token"
    INVALID_AUTH_MGMT = Status.INVALID_ARGUMENT, "etcdserver: invalid auth management"
    AUTH_OLD_REVISION = Status.INVALID_ARGUMENT, "etcdserver: revision of auth store is old"
    PASSWORD_TOO_LONG = Status.UNKNOWN, "bcrypt: password length exceeds 72 bytes"
    VERIFY_ONLY = Status.UNKNOWN, "auth: token signing attempted with verify-only key"

    # --- cluster state
    REQUEST_TOO_LARGE = Status.INVALID_ARGUMENT, "etcdserver: request is too large"
    NO_LEADER = Status.UNAVAILABLE, "etcdserver: no leader"
    NOT_LEADER = Status.FAILED_PRECONDITION, "etcdserver: not leader"
    NOT_CAPABLE = Status.UNAVAILABLE, "etcdserver: not capable"
    STOPPED = Status.UNAVAILABLE, "etcdserver: server stopped"
    # Upstream exits instead. Unlike NO_SPACE, this leaves the outcome of a write open.
    DISK_FULL = Status.UNAVAILABLE, "etcdserver: mvcc: database space exceeded"
    TIMEOUT = Status.UNAVAILABLE, "etcdserver: request timed out"
    TIMEOUT_LEADER_FAIL = (
        Status.UNAVAILABLE,
        "etcdserver: request timed out, possibly due to previous leader failure",
    )
    TIMEOUT_WAIT_APPLIED = (
        Status.UNAVAILABLE,
        "etcdserver: request timed out, waiting for the applied index took too long",
    )
    UNHEALTHY = Status.UNAVAILABLE, "etcdserver: unhealthy cluster"
    CORRUPT = Status.DATA_LOSS, "etcdserver: corrupt cluster"
    NOT_SUPPORTED_FOR_LEARNER = (
        Status.UNAVAILABLE,
        "etcdserver: rpc not supported for learner",
    )
    BAD_LEADER_TRANSFEREE = Status.FAILED_PRECONDITION, "etcdserver: bad leader transferee"
    UNKNOWN_METHOD = Status.UNKNOWN, "etcdserver: unknown method"

    # --- downgrades
    CLUSTER_VERSION_UNAVAILABLE = (
        Status.UNAVAILABLE,
        "etcdserver: cluster version not found during downgrade",
    )
    WRONG_DOWNGRADE_FORMAT = (
        Status.INVALID_ARGUMENT,
        "etcdserver: wrong downgrade target version format",
    )
    INVALID_DOWNGRADE_TARGET = (
        Status.INVALID_ARGUMENT,
        "etcdserver: invalid downgrade target version",
    )
    DOWNGRADE_IN_PROCESS = (
        Status.FAILED_PRECONDITION,
        "etcdserver: cluster has a downgrade job in progress",
    )
    NO_INFLIGHT_DOWNGRADE = (
        Status.FAILED_PRECONDITION,
        "etcdserver: no inflight downgrade job",
    )

    # --- locks and elections
    SESSION_EXPIRED = Status.UNKNOWN, "mutex: session is expired"
    ELECTION_NOT_LEADER = Status.UNKNOWN, "election: not leader"
    ELECTION_NO_LEADER = Status.UNKNOWN, "election: no leader"
    MISSING_LEADER_KEY = Status.UNKNOWN, '"leader" field must be provided'

    # --- deadlines
    DEADLINE_EXCEEDED = Status.DEADLINE_EXCEEDED, "etcdserver: context deadline exceeded"
    # The server's own request timeout expired while there was no leader to propose to.
    NEVER_PROPOSED = Status.DEADLINE_EXCEEDED, "context deadline exceeded"

    def __init__(self, status: Status, text: str) -> None:
        self.status = status
        self.text = text

    @property
    def go_error_string(self) -> str:
        """The error in Go's gRPC format, for embedding in a response field."""
        code = "".join(word.capitalize() for word in self.status.name.split("_"))
        return f"rpc error: code = {code} desc = {self.text}"


class EtcdError(GrpcError):
    """A rejected request. The transport converts it to a gRPC error."""

    def __init__(self, error_code: ErrorCode) -> None:
        super().__init__(error_code.status, error_code.text)
        self.error_code = error_code


class StateMachineError(StrakeError):
    """A log entry or snapshot that this version cannot interpret. The member must stop."""
