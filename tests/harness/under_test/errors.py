"""The errors of `tests.harness.under_test`."""

from services.lib.errors import StrakeError


class SubjectError(StrakeError):
    """The description of the subject is invalid, or its files are damaged."""


class NotApplicable(StrakeError):
    """The subject lacks what a check tests. The check neither passes nor fails."""
