"""The HTTP headers of a repository's files, which depend only on their names."""

import re
from pathlib import PurePosixPath

CACHE_FOREVER = "public, max-age=31536000, immutable"
NO_CACHE = "no-cache"

TYPES = {
    ".atom": "application/atom+xml",
    ".efi": "application/efi",
    ".gz": "application/gzip",
    ".html": "text/html; charset=utf-8",
    ".iso": "application/vnd.efi.iso",
    ".json": "application/json",
    ".md": "text/markdown; charset=utf-8",
    ".pem": "application/x-pem-file",
    ".tar": "application/x-tar",
    ".txt": "text/plain; charset=utf-8",
    ".xml": "application/xml",
    ".xz": "application/x-xz",
    ".zst": "application/zstd",
}
_DEFAULT_TYPE = "application/octet-stream"
# TUF's consistent snapshots name a target SHA256.NAME, and metadata VERSION.ROLE.json.
_HASHED = re.compile(r"([0-9a-f]{64})(\..+)?")
_VERSIONED = re.compile(r"[1-9]\d*\..+\.json")


def content_type(name: str) -> str:
    """Return the Content-Type of a file."""
    return TYPES.get(PurePosixPath(name).suffix, _DEFAULT_TYPE)


def cache_control(name: str) -> str:
    """Return the Cache-Control of a file. Only a name with a hash or a version never changes."""
    return CACHE_FOREVER if digest_in(name) or _VERSIONED.fullmatch(name) else NO_CACHE


def digest_in(name: str) -> str | None:
    """Return the SHA-256 with which a file name starts, if it has one."""
    match = _HASHED.fullmatch(name)
    return match[1] if match else None
