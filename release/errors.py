"""The base exceptions of `release`. Subpackages derive their own from these."""

from __future__ import annotations

from services.lib.errors import StrakeError

FIRST_CUT = "a first cut, which compiles a kernel if the brand has the lean flavor"
"""The end of a hint that suggests a first cut, as in f"create one with {FIRST_CUT}".

It warns of the kernel, because compiling one can take an hour.
"""


class ReleaseError(StrakeError):
    """A release cannot be built, signed, published or verified."""


class ManifestError(ReleaseError):
    """A manifest, or the directory it describes, is not valid."""


class RepositoryError(ReleaseError):
    """The repository or the requested operation is invalid."""


class AlreadyPublishedError(RepositoryError):
    """The version was already published or withdrawn."""


class RefusedError(RepositoryError):
    """The operation is possible, but was refused because it is unsafe."""


class NotQualifiedError(RefusedError):
    """A release does not meet the requirements of a channel."""
