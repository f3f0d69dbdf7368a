"""The exception of the runner."""

from services.lib.errors import StrakeError


class QualifyError(StrakeError):
    """Checks cannot be chosen or run as requested. A check that fails is not such an error."""
