"""The error type for product repositories."""

from release.errors import ReleaseError


class ProductError(ReleaseError):
    """A product's strake.toml, base or repository is in a state that cannot be built."""
