"""OCI image layouts: directories with `index.json` and `blobs`, which hold images or a cache."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from services.lib import files
from services.lib.buildkit.errors import BuildKitError
from services.lib.runtime import locks

LATEST = "latest"

_TAG = "org.opencontainers.image.ref.name"
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128}")


def blob_path(directory: Path, digest: str) -> Path:
    """Return the file of a blob. Raises BuildKitError."""
    if not _DIGEST.fullmatch(digest):
        raise BuildKitError(f"{digest!r} is not a digest", "write sha256: and 64 hex digits")
    return directory / "blobs" / digest.replace(":", "/")


def find(directory: Path, tag: str = "") -> str:
    """Return the digest of a tag, by default of the only entry or `latest`, or an empty string.

    Raises:
        BuildKitError: the index is damaged.
    """
    entries = _entries(directory)
    if not tag and len(entries) == 1:
        return str(entries[0]["digest"])
    return next((str(entry["digest"]) for entry in entries if _tag(entry) == (tag or LATEST)), "")


def put(directory: Path, descriptor: Mapping[str, Any], tag: str) -> None:
    """Point a tag at a manifest, and keep the other tags. Raises BuildKitError and OSError."""
    entry = {**descriptor, "annotations": {**descriptor.get("annotations", {}), _TAG: tag}}
    with locks.held(directory):
        others = [other for other in _entries(directory) if _tag(other) != tag]
        index = {"schemaVersion": 2, "manifests": [*others, entry]}
        files.write(directory / "oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
        files.write(directory / "index.json", json.dumps(index, sort_keys=True).encode())


def _tag(entry: Mapping[str, Any]) -> str:
    return str((entry.get("annotations") or {}).get(_TAG, ""))


def _entries(directory: Path) -> list[dict[str, Any]]:
    path = directory / "index.json"
    try:
        entries = list(json.loads(path.read_bytes().strip() or "{}").get("manifests") or ())
        for entry in entries:  # Both calls raise if the entry is malformed.
            blob_path(directory, entry["digest"])
            _tag(entry)
    except FileNotFoundError:
        return []
    except OSError as error:
        raise BuildKitError(f"cannot read {path}: {error.strerror}") from error
    except (ValueError, LookupError, TypeError, AttributeError, BuildKitError) as error:
        raise BuildKitError(f"{path} is not the index of an OCI layout") from error
    return entries
