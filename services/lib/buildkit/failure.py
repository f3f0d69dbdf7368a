"""The explanation of a failed build: the Dockerfile's line, the step's output, and a hint."""

from __future__ import annotations

import base64
import json
import re
from collections import defaultdict, deque
from collections.abc import Mapping
from contextlib import suppress

from google.protobuf.message import DecodeError

from services.lib.buildkit.errors import BuildError, Location
from services.lib.buildkit.progress import Event, Lines, Log, Step
from services.lib.buildkit_api.control_pb2 import ErrorStatus
from services.lib.text.controls import terminal_line

_KEPT_LINES = 20
_NOISE = re.compile(
    r"rpc error: code = \w+ desc = |failed to (?:solve|compute cache key|load cache key): "
    r"|failed to calculate checksum of ref \S+: |dockerfile parse error on line \d+: "
)
_HINTS = {
    r"secret \S+ not found": "pass the secret with --secret id=ID,src=FILE",
    r"no SSH key|unset ssh forward key": "forward an SSH agent with --ssh default",
    r'"/[^"]*": not found': "check that the file is in the context, and not in .dockerignore",
    r"(?i)401 Unauthorized|access denied|no basic auth|authorization failed": (
        "check the image's name, and log in with `docker login` or `podman login`"
    ),
    r"is not allowed": "allow it with --allow, and in the daemon's settings",
    r"exec format error": "for another platform, the daemon's host needs QEMU and binfmt_misc",
}


class Recorder:
    """Keeps the last lines of each step, and knows which step failed first."""

    def __init__(self) -> None:
        self._lines = Lines()
        self._logs: defaultdict[str, deque[str]] = defaultdict(lambda: deque(maxlen=_KEPT_LINES))
        self._failed = ""

    def __call__(self, event: Event) -> None:
        if isinstance(event, Log):
            self._logs[event.step] += self._lines.feed(event)
        elif isinstance(event, Step) and event.error and "context canceled" not in event.error:
            # "context canceled" is the error of a step that was stopped because another failed.
            self._failed = self._failed or event.id

    def log(self) -> tuple[str, ...]:
        """Return the last output of the failed step."""
        return (*self._logs[self._failed], *self._lines.flush(self._failed))


def explain(
    message: str, details: bytes, log: tuple[str, ...], names: Mapping[str, str]
) -> BuildError:
    """Return the error for the daemon's message and its serialised `google.rpc.Status`.

    `names` maps the daemon's names of Dockerfiles to the user's.
    """
    message = terminal_line(_NOISE.sub("", message))
    location = _location(details, names)
    evidence = "\n".join((message, *log[-1:]))
    hints = (hint for pattern, hint in _HINTS.items() if re.search(pattern, evidence))
    # If a step's own command has failed, its text or output may match a hint by chance. So it gets
    # none, unless the program could not be executed at all.
    is_failed_command = "did not complete" in message and "exec format" not in evidence
    hint = "" if is_failed_command else next(hints, "")
    if location:
        message = f"{location.file}:{location.first}: {message}"
    return BuildError(message, hint, location=location, log=log)


def _location(details: bytes, names: Mapping[str, str]) -> Location | None:
    with suppress(DecodeError, ValueError, LookupError, TypeError):
        for detail in ErrorStatus.FromString(details).details:
            if "errdefs.Source" not in detail.type_url:
                continue
            source = json.loads(detail.value)
            info = source["info"]
            ranges = source.get("ranges") or ()
            # A range looks like {"start": {"line": 3}, "end": {"line": 5}}.
            positions = (position for span in ranges for position in span.values())
            lines = [position["line"] for position in positions if position.get("line")]
            if lines:
                text = base64.b64decode(info.get("data", "")).decode("utf-8-sig", "replace")
                name = names.get(info["filename"], info["filename"])
                return Location(name, min(lines), max(lines), text)
    return None
