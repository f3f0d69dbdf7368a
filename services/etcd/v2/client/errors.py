"""The errors of the v2 client."""

from __future__ import annotations

from collections.abc import Sequence

from services.lib.errors import StrakeError


class ClientError(StrakeError):
    """The base class of all errors of this client.

    Attributes:
        unreachable: whether the cause is that no server could be reached in time.
    """

    unreachable = False


class TransportError(ClientError):
    """A request to one endpoint got no usable response.

    Attributes:
        sent: whether the server may have received the request.
    """

    def __init__(
        self, message: str, *, sent: bool = True, unreachable: bool = False, hint: str = ""
    ) -> None:
        super().__init__(message, hint)
        self.sent = sent
        self.unreachable = unreachable


class ConnectTimeoutError(TimeoutError):
    """A deadline passed before the connection was established, so nothing was sent."""


class DeadlineError(ClientError):
    """The total timeout of a call has passed."""

    unreachable = True

    def __init__(self) -> None:
        super().__init__("context deadline exceeded")


class NoEndpointsError(ClientError):
    """No endpoint was given, or no member has published a client URL."""

    def __init__(self) -> None:
        super().__init__("client: no endpoints available")


class ClusterError(ClientError):
    """Every endpoint failed.

    Attributes:
        detail: one line for the failure of each endpoint.
    """

    def __init__(self, failures: Sequence[TransportError]) -> None:
        lines = [f"error #{number}: {failure.message}\n" for number, failure in enumerate(failures)]
        super().__init__(
            "; ".join(["client: etcd cluster is unavailable or misconfigured", *lines]),
            next((failure.hint for failure in failures if failure.hint), ""),
        )
        self.detail = "".join(lines)
        self.unreachable = all(failure.unreachable for failure in failures)


class KeysError(ClientError):
    """The server rejected an operation on a key. `code` is the `errorCode` of the response."""

    def __init__(self, code: int, text: str, cause: str, index: int) -> None:
        super().__init__(f"{code}: {text} ({cause}) [{index}]")
        self.code = code
        self.cause = cause
        self.index = index
