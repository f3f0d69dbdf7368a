"""Errors from signing and from verifying signatures."""

from release.errors import ReleaseError


class SigningError(ReleaseError):
    """A signature cannot be created."""


class BundleError(ReleaseError):
    """A file is not a valid Sigstore bundle, or uses an unsupported feature."""


class UnknownSignerError(ReleaseError):
    """A bundle's signer is not listed in the TUF metadata."""


class BadSignatureError(ReleaseError):
    """A signature is invalid, or covers different content."""
