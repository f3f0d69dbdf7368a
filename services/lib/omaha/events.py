"""Omaha events and update_engine's error codes."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum, StrEnum

ERROR_CODE_MASK = (1 << 28) - 1
"""update_engine keeps flags, such as "the download was resumed", in the top four bits of a code."""


class ErrorCode(IntEnum):
    """The codes that our agent sends. Those from 1000 to 1999 are extensions."""

    ERROR = 1
    DOWNLOAD_TRANSFER = 9
    PAYLOAD_HASH_MISMATCH = 10
    DOWNLOAD_WRITE = 14
    METADATA_SIGNATURE = 24
    RESPONSE_INVALID = 34
    IGNORED_PER_POLICY = 35
    ROLLBACK = 44
    NO_SPACE = 1001
    NOT_SIGNED = 1002
    HELD_BY_EXTENSION = 1003
    UNSUPPORTED = 1004
    HTTP_BASE = 2000
    """An HTTP status is reported as this code plus the status."""


_ERROR_NAMES = {
    0: "no error code",
    1: "unspecified error",
    2: "update check failed",
    3: "response could not be processed",
    4: "copying the file system failed",
    5: "post-install step failed",
    6: "setting the boot flag failed",
    7: "install device could not be opened",
    8: "kernel device could not be opened",
    9: "download failed",
    10: "payload hash mismatch",
    11: "payload size mismatch",
    12: "payload verification failed",
    13: "new partition information is invalid",
    14: "writing the download failed",
    15: "new root file system failed verification",
    16: "new kernel failed verification",
    17: "signed delta payload expected",
    18: "payload signature is invalid",
    19: "booted from firmware B",
    20: "download state could not be initialized",
    21: "payload has an invalid magic number",
    22: "signature is missing in the manifest",
    23: "manifest could not be parsed",
    24: "metadata signature error",
    25: "metadata signature could not be verified",
    26: "metadata signature mismatch",
    27: "operation hash could not be verified",
    28: "payload operation failed",
    29: "operation hash mismatch",
    30: "empty response",
    31: "response is not valid XML",
    32: "invalid metadata size",
    33: "invalid metadata signature",
    34: "invalid response",
    35: "update ignored by policy",
    36: "update deferred by policy",
    37: "HTTP error",
    38: "operation hash is missing",
    39: "metadata signature is missing",
    40: "update deferred for backoff",
    41: "powerwash failed",
    42: "new PCR policy failed verification",
    43: "new PCR policy could not be sent",
    44: "rolled back",
    100: "download incomplete",
    1001: "not enough space",
    1002: "release is not signed for the machine's channel",
    1003: "held back by a system extension",
    1004: "machine cannot install the release",
}


def error_name(code: int) -> str:
    """Return a short description of an error code. Flag bits are ignored."""
    code &= ERROR_CODE_MASK
    if 100 <= code - ErrorCode.HTTP_BASE < 600:
        return f"HTTP status {code - ErrorCode.HTTP_BASE}"
    return _ERROR_NAMES.get(code, f"error {code}")


class EventKind(StrEnum):
    """What an event means."""

    DOWNLOADING = "downloading"
    DOWNLOADED = "downloaded"
    INSTALLED = "installed"
    """The update is staged, and needs a reboot."""
    HELD = "held"
    """The update is staged, and the machine itself delays the reboot."""
    COMPLETE = "complete"
    """The machine has booted. update_engine also sends this after boots without an update."""
    DEFERRED = "deferred"
    """The machine declined the update or cancelled it. This is not a failure."""
    ERROR = "error"
    ROLLED_BACK = "rolled-back"
    OTHER = "other"


_PAIRS = {
    EventKind.DOWNLOADING: (13, 1),
    EventKind.DOWNLOADED: (14, 1),
    EventKind.INSTALLED: (3, 1),
    EventKind.HELD: (800, 1),
    EventKind.COMPLETE: (3, 2),
    EventKind.DEFERRED: (3, 9),
    EventKind.ERROR: (3, 0),
    EventKind.ROLLED_BACK: (3, 0),
    EventKind.OTHER: (0, 1),
}
"""The `eventtype` and the `eventresult` that are sent for each kind."""
_KINDS = {pair: kind for kind, pair in _PAIRS.items()} | {
    (5, 1): EventKind.DOWNLOADING,
    (1, 1): EventKind.DOWNLOADED,
    (2, 1): EventKind.INSTALLED,
    (3, 4): EventKind.DEFERRED,
}
"""The kind of each pair that is received. It includes pairs that only other clients send."""
_OUTCOME_TYPES = (2, 3)
"""The types that report how an installation or an update ended.

Only these can be errors. CoreOS's `watch` sends the type 1 with the error result 0 in every check,
and means nothing by it.
"""
_ERROR_RESULTS = frozenset({0, 5, 6, 8, 10})
"""The values of `eventresult` that report a failure."""


@dataclass(frozen=True, slots=True)
class Event:
    """A report from a machine.

    Attributes:
        error_code: the code without its flag bits.
        previous_version: the version that ran before the update.
        next_version: the version that the event is about. update_engine leaves it empty.
        message: the error or the reason as a sentence (extension).
        id: a random ID that stays the same if the event is sent again (extension).
    """

    type: int
    result: int
    error_code: int = 0
    previous_version: str = ""
    next_version: str = ""
    message: str = ""
    id: str = ""

    @classmethod
    def of(
        cls,
        kind: EventKind,
        next_version: str = "",
        *,
        previous_version: str = "",
        error_code: int = 0,
        message: str = "",
        id: str = "",  # noqa: A002 - the name of the field
    ) -> Event:
        """Return the event that update_engine would send for `kind`."""
        code = ErrorCode.ROLLBACK if kind is EventKind.ROLLED_BACK else error_code
        return cls(*_PAIRS[kind], int(code), previous_version, next_version, message, id)

    @property
    def kind(self) -> EventKind:
        """The meaning of the type, the result and the error code."""
        if self.type in _OUTCOME_TYPES and self.result in _ERROR_RESULTS:
            rolled_back = self.error_code == ErrorCode.ROLLBACK
            return EventKind.ROLLED_BACK if rolled_back else EventKind.ERROR
        return _KINDS.get((self.type, self.result), EventKind.OTHER)
