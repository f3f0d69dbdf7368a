"""The base class of all errors that are shown to users.

A command prints such an error as two lines, `error:` and `hint:`, and exits with status 1. Each
package derives a few subclasses.
"""

from __future__ import annotations


class StrakeError(Exception):
    """An error that a user can understand and act on.

    Attributes:
        message: what failed, and on which object. It is one line without a final period.
        advice: what to do next, in words. It may be empty.
        command: a command that the user can paste, or empty. The command line adds the options
            that it was called with, such as `--repository`, before it prints the command.
    """

    def __init__(self, message: str, hint: str = "", *, command: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.advice = hint
        self.command = command

    @property
    def hint(self) -> str:
        """The advice and the command as one line: `ADVICE: COMMAND`."""
        return ": ".join(part for part in (self.advice, self.command) if part)

    @hint.setter
    def hint(self, text: str) -> None:
        self.advice = text
        self.command = ""

    def render(self) -> str:
        """Return the `error:` line, followed by the `hint:` line if there is a hint."""
        lines = [f"error: {self.message}"]
        if self.hint:
            lines.append(f"hint: {self.hint}")
        return "\n".join(lines)
