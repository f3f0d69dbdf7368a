"""The exceptions of object storage. A missing object raises FileNotFoundError instead."""

from release.errors import ReleaseError


class BucketError(ReleaseError):
    """A bucket cannot be used. It is no OSError, so that nobody takes it for a missing file."""


class NoReplyError(BucketError):
    """A request got no usable reply. If it was a write, it may have taken effect."""


class ConditionRefusedError(NoReplyError):
    """The server keeps refusing a conditional write, although its condition holds."""


class ChecksumRequiredError(BucketError):
    """The server takes no upload without a checksum, as in a bucket with Object Lock."""
