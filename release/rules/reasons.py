"""The reason that an engineer gives for a waiver, a withdrawal or a loosened rule."""

import re

from release.errors import RefusedError
from services.lib.text.controls import blank_controls, terminal_line

MAX_LENGTH = 1000


def published_reason(text: str) -> str:
    """Return a reason as one line, without colour codes. Raises RefusedError if it is too long."""
    if len(text) > MAX_LENGTH:
        raise RefusedError(
            f"the reason has {len(text)} characters, and may have {MAX_LENGTH}",
            "shorten it, and put the details into a release note",
        )
    line = blank_controls(terminal_line(re.sub(r"[\r\n\v\f]", " ", text)))
    return re.sub(" +", " ", line).strip()
