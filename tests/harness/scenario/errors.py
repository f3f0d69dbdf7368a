"""The error of a failed scenario, and the exit status of each outcome."""

from enum import IntEnum

from services.lib.errors import StrakeError


class ScenarioError(StrakeError):
    """The product did not behave as the scenario expects."""


class CannotRun(StrakeError):
    """This host lacks something that the scenario needs. That says nothing about the product."""


class ExitStatus(IntEnum):
    """The outcome of a scenario. 77 is the status with which Automake's tests say "skipped"."""

    PASSED = 0
    FAILED = 1
    CANNOT_RUN = 77
    NOT_APPLICABLE = 78
