"""Where the repository is: a directory or a URL, with plain files or an OCI export."""

from __future__ import annotations

import contextlib
import datetime
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from tuf.api.exceptions import DownloadError

from services.lib import trust
from services.lib.oci import artifact, logins, reference
from services.lib.oci.endpoints import Places
from services.lib.text.redaction import without_secrets
from services.update_server.errors import InvalidError, RepositoryMovedError

_EXPIRED_HINT = (
    "check the clock, and refresh the metadata; at a site without a network, pass"
    " --max-metadata-age"
)
_MAX_IDLE = 8
_MOVED_TO = ".moved-to"
"""The file that `./strake repository move` leaves in the old place. It names the new one."""
_PLACE = re.compile(r"(/|[a-z0-9+]+://)[^\0-\x1f]+")
_MAX_PLACE = 4096


class Location:
    """The value of --repository. As text, it has no login.

    Attributes:
        directory: the path, unless it is a URL.
        public_url: a URL at which machines can download the files themselves, if there is one.
        has_login: whether the server reads the files with a login that others may lack.
    """

    def __init__(self, place: str, max_age: float | None = None) -> None:
        """`max_age` is the age up to which expired metadata is accepted. Raises InvalidError."""
        self._place = place
        self._is_http = place.startswith(("http://", "https://"))
        self.directory = None if trust.is_url(place) else Path(place)
        has_unknown_scheme = self.directory is not None and "://" in place
        if has_unknown_scheme or (self._is_http and not _is_valid(place)):
            raise InvalidError(
                "--repository is neither a directory nor a valid http://, https:// or oci:// URL",
                "percent-encode the special characters of a password, and leave out any query",
            )
        # `_shown` is the place without its login.
        if self.directory:
            self._shown = place
        elif self._is_http:
            self._shown = without_secrets(place)
        else:
            self._shown = reference.split_login(place)[0]
        self.has_login = place != self._shown
        self.public_url = place.rstrip("/") if self._is_http and not self.has_login else None
        age = datetime.timedelta(seconds=max_age) if max_age else None
        self._expiry = trust.Expiry(age, hint=_EXPIRED_HINT)
        self._idle: list[trust.Source] = []

    def __str__(self) -> str:
        return self._shown

    def source(self) -> trust.Source:
        """Return a new source, which sees the repository's present state."""
        return replace(trust.Source.at(self._place), expiry=self._expiry)

    @contextlib.contextmanager
    def borrowed(self) -> Iterator[trust.Source]:
        """Yield a source for one thread. It is reused, so that a registry's tag is seldom read."""
        idle = self._idle  # If `changed` replaces the list meanwhile, this source is dropped too.
        try:
            source = idle.pop()
        except IndexError:
            source = self.source()
        yield source
        if len(idle) < _MAX_IDLE:
            idle.append(source)

    def changed(self) -> None:
        """Drop the sources that know an earlier state. Find out if downloads need the login."""
        self._idle = []
        if self._is_http and self._place != self._shown:
            anonymous = trust.Source.at(self._shown)
            is_open = has_file(anonymous, "metadata/timestamp.json")
            self.public_url = self._shown.rstrip("/") if is_open else None
            self.has_login = not is_open
        elif reference.is_registry(self._place) and not self.has_login:
            self.has_login = logins.find(reference.parse(self._place), Places()) is not None

    def require_current(self) -> None:
        """Raise RepositoryMovedError if the repository has moved elsewhere."""
        content = b""
        if self.directory:
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                content = (self.directory / _MOVED_TO).read_bytes()
        elif self._is_http:
            source = self.source()
            # If the web server is down, the reading of the metadata says so.
            with contextlib.suppress(DownloadError, trust.TrustError):
                content = source.fetcher.download_bytes(source.base + _MOVED_TO, _MAX_PLACE)
        place = content.decode(errors="replace").strip()
        # Some web servers answer every request with a page, so the text must look like a place.
        if _PLACE.fullmatch(place):
            raise RepositoryMovedError(
                f"the repository {self} has moved to {place}",
                "pass the new directory, or the bucket's https:// URL, to --repository",
            )

    def fingerprint(self) -> bytes:
        """Return something that changes when a directory's contents do, or nothing for a URL."""
        if self.directory is None:
            return b""
        # These are the top files of a moved repository, of a plain one, and of an export in the OCI
        # layout or in skopeo's `dir:` format.
        for name in (_MOVED_TO, "metadata/timestamp.json", artifact.LAYOUT_INDEX, "manifest.json"):
            with contextlib.suppress(OSError):
                return (self.directory / name).read_bytes()
        return b""


def has_file(source: trust.Source, name: str) -> bool:
    """Return whether the download of a file starts."""
    try:
        next(source.fetcher.fetch(source.base + name), None)
    except (DownloadError, trust.TrustError):
        return False
    return True


def _is_valid(url: str) -> bool:
    try:
        parts = urlsplit(url)
        # In https://user:12/34@host, an unescaped slash puts the end of the login into the path.
        is_login_cut = "@" in parts.path and ":" in parts.netloc and "@" not in parts.netloc
        return (
            bool(parts.hostname)
            and parts.port != 0
            and not is_login_cut
            and not (parts.query or parts.fragment)
        )
    except ValueError:
        return False
