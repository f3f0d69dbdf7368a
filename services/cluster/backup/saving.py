"""Fetch a backup from a member of the cluster, write it to a file, and verify that file.

The member sends one line of JSON, with the manifest and the snapshot's size, and then the snapshot
of etcd. The functions block.
"""

from __future__ import annotations

import itertools
import json
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from services.cluster.backup import archive
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.setup import calls
from services.fleet.client import endpoint, wire
from services.fleet.client.errors import ApiError
from services.fleet.client.options import Options
from services.lib import files
from services.lib.http.http1 import READ_BYTES, ResponseParser

_SILENCE_S = 600.0
"""How long the member may send nothing.

It is long, because etcd writes a whole snapshot to its disk before it sends the first byte.
"""


def save(options: Options, path: Path, passphrase: str) -> Manifest:
    """Write a backup. An existing file is replaced only by one that has been read back.

    Raises StrakeError or OSError.
    """
    temporary = path.with_name(f".backup.{os.urandom(6).hex()}")
    with ExitStack() as cleanup:
        file = cleanup.enter_context(files.atomic_writer(path, mode=0o600, temporary=temporary))
        body = _request(options, cleanup)
        head = b""
        while b"\n" not in head:
            if (part := next(body, None)) is None:
                raise BackupError(
                    "the member has sent no backup", "see `journalctl -u fleet` there"
                )
            head += part
        line, _, snapshot_start = head.partition(b"\n")
        fields = json.loads(line)
        snapshot = itertools.chain((snapshot_start,), body)
        archive.write(file, Manifest.from_json(fields), fields["size"], snapshot, passphrase)
        file.flush()
        with temporary.open("rb") as written:
            manifest, _ = archive.read(written, path.name, lambda: passphrase)
            return manifest


def _request(options: Options, cleanup: ExitStack) -> Iterator[bytes]:
    """Request a backup from each endpoint in turn, and return the first successful response's body.

    If all fail, raise the ApiError with the highest HTTP status. A member that did not respond has
    the status 0, so any member's real refusal is reported before that.
    """
    errors = []
    # The client only encodes the request. The response is too large to read at once, so it is
    # streamed from a socket below.
    with endpoint.connect(options) as client:
        request = client.request("POST", "cluster/backup/contents", {})
    for url in filter(None, map(str.strip, options.endpoint.split(","))):
        try:
            open_socket = endpoint.dial(options, urlsplit(url), cleanup)
            sock = cleanup.enter_context(open_socket())
            parser = ResponseParser(None)
            body = _receive(sock, request, parser)
            first = next(body)  # With the body's first part, the status has arrived too.
            assert parser.response is not None
            if parser.response.status != 200:
                # This raises ApiError with the message in the body.
                wire.checked(parser.response._replace(body=first + b"".join(body)))
            return itertools.chain((first,), body)
        except ApiError as error:
            errors.append(calls.explained(error))
    raise max(errors, key=lambda error: error.code)


def _receive(sock: socket.socket, request: bytes, parser: ResponseParser) -> Iterator[bytes]:
    try:
        sock.settimeout(_SILENCE_S)
        sock.sendall(request)
        while not parser.complete:
            data = parser.feed(sock.recv(READ_BYTES))
            if parser.response:
                yield data
    except OSError as error:
        raise ApiError(f"connection lost: {error.strerror or error}") from error
