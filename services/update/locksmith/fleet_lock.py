"""A client for the FleetLock protocol of Fedora CoreOS, as served by airlock and others.

Both requests may be repeated. Only the status 200 means success, and redirects are not followed.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from urllib.parse import urlsplit, urlunsplit

from services.lib.text.controls import replace_unprintable
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.etcd_lock import Admit
from services.update.locksmith.semaphore import Holder

DEFAULT_GROUP = "default"
TIMEOUT_S = 1800.0
"""As in Zincati. Some servers drain the machine before they respond to `pre-reboot`."""

_RELEASE_TIMEOUT_S = 30.0
_GROUP = re.compile(r"[a-zA-Z0-9.-]+")
_GATEWAY_ERRORS = (502, 504)
_MAX_BODY_BYTES = 1 << 16


@dataclass(frozen=True, slots=True)
class FleetLock:
    """One client's slot on a FleetLock server. The methods correspond to those of `EtcdLock`."""

    url: str
    client: str
    group: str = DEFAULT_GROUP

    def acquire(self, me: Holder, admit: Admit) -> None:
        """Reserve a reboot slot.

        Raises:
            RebootPostponedError: the server refused.
            LockError: the server's decision is not known.
        """
        admit(frozenset())
        self.pre_reboot()

    def confirm(self, me: Holder) -> frozenset[int]:
        """Check that the slot is still reserved. The server does not tell who else has one."""
        self.pre_reboot()
        return frozenset()

    def release(self, me: Holder) -> None:
        """Release the slot if it is reserved. Raises LockError."""
        self.steady_state()

    def keep(self, me: Holder, *, failed: bool) -> bool:
        """Keep the slot. The protocol can neither publish a reason nor tell who holds a slot."""
        return True

    def command(self, *arguments: str) -> str:
        """Return the `locksmithctl` command for this machine's slot, which needs no machine ID."""
        return f"sudo locksmithctl {arguments[0]}"

    def pre_reboot(self) -> None:
        """Send the request that reserves a slot."""
        self._post("pre-reboot", TIMEOUT_S)

    def steady_state(self) -> None:
        """Send the request that releases a slot."""
        self._post("steady-state", _RELEASE_TIMEOUT_S)

    def endpoint(self, operation: str) -> str:
        """Return the URL of an operation. Raises RebootPostponedError for invalid settings."""
        try:
            parts = urlsplit(self.url)
            valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
        except ValueError:
            valid = False
        if not valid:
            raise RebootPostponedError(
                "the FleetLock URL is invalid", "use http://HOST/… or https://HOST/…"
            )
        if not _GROUP.fullmatch(self.group):
            raise RebootPostponedError(
                f"{self.group!r} is not a valid FleetLock group",
                "use only letters, digits, dots and hyphens",
            )
        return urlunsplit(parts._replace(path=f"{parts.path.rstrip('/')}/v1/{operation}"))

    def body(self) -> str:
        """Return the body of both requests."""
        return json.dumps({"client_params": {"id": self.client, "group": self.group}})

    def _post(self, operation: str, timeout: float) -> None:
        # Slow to import, and `strakectl status` sends no request.
        from services.lib.http.client import Client
        from services.lib.http.errors import HttpError

        url = self.endpoint(operation)
        server = f"the FleetLock server {urlsplit(url).netloc.rpartition('@')[2]}"
        headers = {"fleet-lock-protocol": "true", "Content-Type": "application/json"}
        client = Client(timeout, connect_timeout=_RELEASE_TIMEOUT_S, proxies={}, redirects=False)
        sent = self.body().encode()
        try:
            with client.open(url, headers=headers, body=sent, any_status=True) as response:
                body = response.read_start(_MAX_BODY_BYTES)
        except HttpError as error:
            if not error.connected:
                raise RebootPostponedError(f"{server} is unreachable: {error.reason}") from error
            raise LockError(f"{server} did not respond to {operation}: {error.reason}") from error
        if response.status != 200:
            # Behind a gateway that gave up, the server may still have reserved the slot.
            kind = LockError if response.status in _GATEWAY_ERRORS else RebootPostponedError
            raise kind(
                f"{server} refused {operation} for group {self.group}:"
                f" {_reason(body) or response.reason} (HTTP {response.status})"
            )


def _reason(body: bytes) -> str:
    """Return the text of the protocol's error object, as one printable line."""
    try:
        error = json.loads(body)
        text = f"{error['value']} [{error['kind']}]"
    except (ValueError, KeyError, TypeError, RecursionError):
        return ""
    return replace_unprintable(text)[:500]
