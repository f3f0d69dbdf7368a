"""The client's exceptions.

The key distinction is between `ServerError` and `OutcomeUnknownError`. With `ServerError`, the
server responded, so the outcome is known. With `OutcomeUnknownError`, a write was sent but no
response arrived. The write may or may not have been applied, and only the caller knows whether it
is safe to retry.

The gateway and discovery clients use this module too, so importing it must not load gRPC.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from services.lib.errors import StrakeError

if TYPE_CHECKING:
    import grpc


class EtcdError(StrakeError):
    """The base class of all client errors. It has a `message` and an optional `hint`."""


class ConfigError(EtcdError):
    """An endpoint, TLS file or option is invalid, so no connection was attempted."""


class OptionError(EtcdError):
    """A flag, environment variable or config file setting of a server is invalid."""


class DeadlineError(EtcdError):
    """The request timed out and had no effect."""


class UnusableEndpointError(DeadlineError):
    """No endpoint could be used, for a reason that waiting does not remove. The message has it."""


class OutcomeUnknownError(EtcdError):
    """A write was sent, but the connection failed or timed out before the response arrived."""

    def __init__(self, message: str, hint: str = "", *, late: bool = False) -> None:
        super().__init__(
            message, hint or "the write may have been applied; read the key before retrying"
        )
        self.late = late
        """Whether the cause was a timeout."""


class ServerError(EtcdError):
    """The server returned an error. `message` is the server's text, verbatim."""

    def __init__(self, message: str, status: grpc.StatusCode, hint: str = "") -> None:
        super().__init__(message, hint)
        self.status = status


class CompactedError(ServerError):
    """The requested revision has been compacted.

    `compact_revision` is the oldest revision that is still available, or 0 if it is unknown.
    """

    def __init__(self, compact_revision: int = 0) -> None:
        from grpc import StatusCode

        super().__init__(
            COMPACTED,
            StatusCode.OUT_OF_RANGE,
            "read the keys again and watch from the revision of that response",
        )
        self.compact_revision = compact_revision


class LeaseNotFoundError(ServerError):
    """The lease does not exist, has expired or was revoked."""


class AuthError(ServerError):
    """The request was denied, or the client is not authenticated."""


class AuthenticationError(AuthError):
    """The server rejected the client's user name or password, so no request can succeed."""


class LeaseLostError(EtcdError):
    """A lease that was being kept alive is lost, along with any lock or leadership it held."""


class GatewayError(EtcdError):
    """A request to the JSON gateway failed. The outcome of a pending write is unknown."""


class ResponseError(GatewayError):
    """An error response from a member's JSON gateway. `status` is the HTTP status code."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"etcd: {message}")
        self.status = status
        self.reason = message

    @property
    def is_member_failure(self) -> bool:
        """Whether another member may be able to serve the request. 429 means no space."""
        return self.status == 429 or self.status >= 500


class DiscoveryError(EtcdError):
    """A request to a discovery service failed. If it is `transient`, a retry may succeed."""

    def __init__(self, message: str, hint: str = "", *, transient: bool = False) -> None:
        super().__init__(message, hint)
        self.transient = transient


COMPACTED = "etcdserver: mvcc: required revision has been compacted"
LEASE_NOT_FOUND = "etcdserver: requested lease not found"
INVALID_TOKEN = "etcdserver: invalid auth token"
OLD_AUTH_REVISION = "etcdserver: revision of auth store is old"
USER_EMPTY = "etcdserver: user name is empty"
AUTH_NOT_ENABLED = "etcdserver: authentication is not enabled"
NO_LEADER = "etcdserver: no leader"
NOT_CAPABLE = "etcdserver: not capable"
NOT_FOR_LEARNERS = "etcdserver: rpc not supported for learner"
NO_SPACE = "etcdserver: mvcc: database space exceeded"
CORRUPT = "etcdserver: corrupt cluster"

NO_SPACE_HINT = (
    "the store is full: delete the keys that you do not need, run `etcdctl compact REVISION` with "
    "the revision from `etcdctl endpoint status -w json`, then `etcdctl defrag --cluster` and "
    "`etcdctl alarm disarm`; or raise --quota-backend-bytes on all members and disarm the alarm"
)
CORRUPT_HINT = "replace the member that `etcdctl alarm list` names, then run `etcdctl alarm disarm`"
EXPIRED_HINT = (
    "get a new certificate; in a cluster of fleet, an administrator issues one with "
    "`fleetctl user add`, and `fleetctl user renew` extends one before it expires"
)
OTHER_CA_HINT = "check the credentials, or run `fleetctl user renew` if the CA was rotated"
ALARM_HINTS = {NO_SPACE: NO_SPACE_HINT, CORRUPT: CORRUPT_HINT}
"""The next step for each error that an alarm causes."""


def is_from_etcd(text: str) -> bool:
    """Return whether an error message comes from etcd rather than from a gRPC library."""
    return text.startswith(("etcdserver: ", "etcdclient: ", "auth: ", "election: "))


def from_status(status: grpc.StatusCode, text: str) -> ServerError:
    """Return the exception for a gRPC status that the server returned."""
    if text == COMPACTED:
        return CompactedError()
    if text == LEASE_NOT_FOUND:
        return LeaseNotFoundError(text, status)
    if status.name in ("PERMISSION_DENIED", "UNAUTHENTICATED"):
        return AuthError(text, status)
    return ServerError(text, status, ALARM_HINTS.get(text, ""))
