"""Exceptions for unusable keys, keyrings and ceremonies."""

from release.errors import ReleaseError


class KeysError(ReleaseError):
    """A keyring, a key or a ceremony is not usable."""


class WrongKeyError(KeysError):
    """A key is missing, damaged, or not the expected key."""


class ThresholdError(KeysError):
    """Fewer keys have signed, or are available, than the threshold of a role requires."""
