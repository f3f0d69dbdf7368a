"""The settings of a repository. They are stored in it, so that every publisher has the same."""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass

from release import canonical
from release.repository.errors import RepositoryError
from release.repository.store import Store

FILE = ".settings.json"
_URL = re.compile(r"https?://[^\s/@?#]+(/[^\s?#]*)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Settings:
    """How a repository is published.

    Attributes:
        public_url: where machines read the repository. It is checked after each change.
        keep_releases: how many of each channel's newest releases keep their images, or None
            for all.
    """

    public_url: str | None = None
    keep_releases: int | None = None

    def __post_init__(self) -> None:
        if self.public_url is not None and not _URL.fullmatch(self.public_url):
            raise RepositoryError(
                "the public URL must be an HTTP or HTTPS URL without a login or a query",
                "write it like https://releases.example.org/os",
            )
        if self.keep_releases is not None and self.keep_releases < 1:
            raise RepositoryError("at least one release of each channel must be kept")


def load(store: Store) -> Settings:
    """Return the settings. Raises RepositoryError if their file is malformed."""
    try:
        return _parse(store, (store.directory / FILE).read_bytes())
    except FileNotFoundError:
        return Settings()


def change(store: Store, function: Callable[[Settings], Settings]) -> Settings:
    """Apply a function to the stored settings, and return the result. Unknown fields are kept."""

    def apply(data: bytes | None) -> bytes:
        new = function(_parse(store, data or b"{}"))
        known = {"public_url": new.public_url, "keep_releases": new.keep_releases}
        return canonical.encode(json.loads(data or b"{}") | known)

    store.update(store.directory / FILE, apply)
    return load(store)


def _parse(store: Store, data: bytes) -> Settings:
    try:
        fields = json.loads(data)
        url = fields.get("public_url")
        keep = fields.get("keep_releases")
        if type(keep) not in (int, type(None)):
            raise TypeError("keep_releases is not a number")
        return Settings(url, keep)
    except (ValueError, TypeError, AttributeError, RecursionError, RepositoryError) as error:
        raise RepositoryError(
            f"{store.directory / FILE} is malformed: {error}",
            "remove it, and then configure the repository again",
        ) from error
