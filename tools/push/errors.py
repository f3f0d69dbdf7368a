"""The exceptions of `tools.push`."""

from services.lib.errors import StrakeError


class PushError(StrakeError):
    """The work tree did not get to the machine, or does not run there."""


class Disconnected(PushError):
    """The machine cannot be reached, or has closed the connection."""


class NeedsImage(Exception):
    """Files alone cannot bring the machine up to date. The argument says why."""
