"""Download packages from conda-forge, which has the test programs that Debian lacks."""

from __future__ import annotations

import hashlib
import os

from tools.debian import settings
from tools.debian.errors import PackageError
from tools.debian.transport import Transport
from tools.workspace import store_dir

_MAX_BYTES = 100 << 20
ACTIONLINT = "actionlint-1.7.12-h8bc977c_0"
"""The package that the change tier needs."""


def download(package: str, sha256: str) -> bytes:
    """Return a package's `.conda` file. Raises DebianError, also if it has another hash."""
    data = _read(package)
    if hashlib.sha256(data).hexdigest() != sha256:
        raise PackageError(f"{_url(package)} does not match its pinned hash")
    return data


def check_channel() -> None:
    """Download a package that the tests use. Raises DebianError if that fails."""
    _read(ACTIONLINT)


def _read(package: str) -> bytes:
    return Transport(settings.network(store_dir(), os.environ)).read(_url(package), _MAX_BYTES)


def _url(package: str) -> str:
    return f"https://conda.anaconda.org/conda-forge/linux-64/{package}.conda"
