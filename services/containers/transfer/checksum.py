"""A SHA-256 checksum in one more block at the end of a tar archive, where tar ignores it."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from contextlib import closing

from services.containers.api.errors import Invalid
from services.containers.api.messages import Stream

_BLOCK_BYTES = 512


def _block(digest: str) -> bytes:
    return f"sha256:{digest}\n".encode().ljust(_BLOCK_BYTES, b"\0")


def appended(archive: Stream) -> Stream:
    """Yield the archive, and then its checksum. An archive that fails gets none."""
    digest = hashlib.sha256()
    with closing(archive):
        for chunk in archive:
            digest.update(chunk)
            yield chunk
    yield _block(digest.hexdigest())


def verified(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the archive without its checksum. Raises Invalid at the end if they do not match."""
    digest = hashlib.sha256()
    held = b""
    for chunk in chunks:
        data = held + chunk
        body = data[:-_BLOCK_BYTES]
        held = data[-_BLOCK_BYTES:]
        digest.update(body)
        yield body
    if held != _block(digest.hexdigest()):
        raise Invalid("the archive is damaged or incomplete: its checksum does not match")
