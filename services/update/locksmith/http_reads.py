"""Reads of the reboot lock over plain HTTP, which spare a short command the import of gRPC.

They also see the v2 store of upstream etcd, where the original locksmith keeps its semaphore apart
from the v3 keys. Every function returns None if it cannot tell; the gRPC client explains failures.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import quote, urlsplit

from services.etcd.client import json_api
from services.etcd.client.errors import ResponseError
from services.etcd.client.json_api import Json, Request, base64
from services.update.locksmith.connection import Connection
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.semaphore import PREFIX, Semaphore, Snapshot, semaphore_key

if TYPE_CHECKING:
    import ssl

_TIMEOUT_S = 2.0
_UNUSABLE = (OSError, ValueError, LookupError, TypeError, AttributeError, LockError, ResponseError)

SEPARATE = (
    "this etcd keeps the original locksmith's semaphore in a separate v2 store, so machines with "
    "the original do not share this lock"
)
SEPARATE_HINT = "move the cluster's data with etcdctl import, or reboot those machines by hand"


def read(connection: Connection) -> Snapshot | None:
    """Return the state of the lock, through etcd's JSON gateway."""
    if connection.username:
        return None
    prefix_end = f"{PREFIX[:-1]}0"  # PREFIX ends in "/", and "0" is the next character
    try:
        entries = _range(connection, key=base64(PREFIX), range_end=base64(prefix_end))
    except _UNUSABLE:
        return None
    values = {key: value for key, (value, _) in entries.items()}
    revisions = {key: revision for key, (_, revision) in entries.items()}
    return Snapshot(values, revisions).without_stale_holders(partial(_earlier, connection))


def separate_semaphore(
    connection: Connection, group: str, snapshot: Snapshot, reread: Callable[[], Snapshot]
) -> Semaphore | None:
    """Return a group's semaphore in the v2 store, if that is not the one in `snapshot`."""
    key = semaphore_key(group)

    def in_v2() -> tuple[bytes, int]:
        node = _request(connection, f"/v2/keys{quote(key)}?quorum=true")["node"]
        return node["value"].encode(), node["modifiedIndex"]

    def in_v3(state: Snapshot) -> tuple[bytes | None, int | None]:
        return state.values.get(key), state.revisions.get(key)

    try:
        v2_entry = in_v2()
        # Our etcd serves one key through both APIs. The two reads then differ only if somebody
        # has written in between. So the stores count as separate only if a second v3 read differs
        # too, while the v2 entry has not changed.
        if v2_entry == in_v3(snapshot) or v2_entry == in_v3(reread()) or v2_entry != in_v2():
            return None
        value, _ = v2_entry
        return Snapshot({key: value}).semaphore(group)
    except _UNUSABLE:
        return None


def check_free(separate: Semaphore | None) -> None:
    """Raise RebootPostponedError if a semaphore in a separate v2 store has no free slot."""
    if separate is not None and separate.available <= 0:
        held = f"is held by {', '.join(separate.holders)}" if separate.holders else "has no slot"
        hint = f"wait, or free a slot with the original locksmithctl; {SEPARATE_HINT}"
        raise RebootPostponedError(f"{SEPARATE}; that semaphore {held}", hint)


def _earlier(connection: Connection, key: str, revision: int) -> tuple[bytes, int] | None:
    try:
        return _range(connection, key=base64(key), revision=revision).get(key, (b"", 0))
    except _UNUSABLE:
        return None


def _range(connection: Connection, **request: object) -> dict[str, tuple[bytes, int]]:
    response = _request(connection, "/v3/kv/range", request)
    if "header" not in response:
        raise ValueError("the response is not etcd's")
    return json_api.key_values(response)


def _request(connection: Connection, target: str, body: Json | None = None) -> Json:
    """Return the response of the first endpoint that has one. Raises one of `_UNUSABLE`."""
    request = Request(target, body, json_api.basic_login(connection.username, connection.password))
    for endpoint in connection.endpoints:
        url = _url(connection, endpoint)
        try:
            context = _tls_context(connection) if url.startswith("https:") else None
            response = json_api.send(
                url, request, context, connect_timeout_s=_TIMEOUT_S, timeout_s=_TIMEOUT_S
            )
        except OSError:
            continue
        if response.status < 500:
            return json_api.result(response)
    raise OSError("no endpoint has served the request")


def _url(connection: Connection, endpoint: str) -> str:
    """Return an endpoint with its scheme. Raises ValueError."""
    has_tls_files = connection.ca_file or connection.cert_file or connection.key_file
    scheme = "https" if has_tls_files or connection.skip_verify else "http"
    url = urlsplit(endpoint if "://" in endpoint else f"{scheme}://{endpoint}")
    lacks_half_a_pair = bool(connection.cert_file) != bool(connection.key_file)
    if url.scheme not in ("http", "https") or lacks_half_a_pair:
        raise ValueError("the endpoint or its TLS settings need the full client")
    return url.geturl()


def _tls_context(connection: Connection) -> ssl.SSLContext:
    from services.lib.http.tls import client_context  # loads OpenSSL, which is slow

    return client_context(
        ca_file=connection.ca_file,
        cert_file=connection.cert_file,
        key_file=connection.key_file,
        verify=not connection.skip_verify,
    )
