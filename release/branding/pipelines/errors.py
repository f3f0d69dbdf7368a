"""The exception of this package."""

from release.errors import ReleaseError


class PipelineError(ReleaseError):
    """The pipelines cannot be generated or saved, or a job cannot log in."""
