"""Read a key, a signature or an image archive from a file or a URL."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from urllib.parse import unquote, urlsplit

from services.lib.errors import StrakeError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError
from services.lib.http.tls import client_context
from services.lib.text.redaction import without_secrets

_TIMEOUT_S = 60
_MAX_SMALL_BYTES = 512 << 10


def _is_url(source: str) -> bool:
    return source.startswith(("http://", "https://"))


def chunks(
    source: str, *, verify_tls: bool = True, headers: Mapping[str, str] | None = None
) -> Iterator[bytes]:
    """Yield the content of a path or a URL. `headers` are not sent to another server."""
    try:
        if _is_url(source):
            client = Client(_TIMEOUT_S, tls=lambda: client_context(verify=verify_tls))
            with client.open(source, secret_headers=headers) as response:
                yield from response.chunks()
        else:
            path = unquote(urlsplit(source).path) if source.startswith("file://") else source
            with open(path, "rb") as file:
                yield from iter(lambda: file.read(1 << 20), b"")
    except HttpError as error:
        raise StrakeError(f"cannot read {error.message}", error.hint) from None
    except (OSError, ValueError) as error:
        raise StrakeError(f"cannot read {source}: {getattr(error, 'strerror', error)}") from None


def small_file(
    source: str, *, verify_tls: bool = True, headers: Mapping[str, str] | None = None
) -> bytes:
    """Return a whole key or signature."""
    data = b""
    for chunk in chunks(source, verify_tls=verify_tls, headers=headers):
        data += chunk
        if len(data) > _MAX_SMALL_BYTES:
            shown = without_secrets(source) if _is_url(source) else source
            raise StrakeError(f"{shown} is too large for a key or a signature")
    return data
