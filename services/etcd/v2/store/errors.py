"""The errors of the v2 keys API, with upstream's codes, messages and HTTP statuses."""

from __future__ import annotations

from enum import Enum


class Code(Enum):
    """An `errorCode`, with its `message` and HTTP status."""

    KEY_NOT_FOUND = 100, "Key not found", 404
    COMPARE_FAILED = 101, "Compare failed", 412
    NOT_FILE = 102, "Not a file", 403
    NOT_DIR = 104, "Not a directory", 400
    NODE_EXISTS = 105, "Key already exists", 412
    ROOT_READ_ONLY = 107, "Root is read only", 400
    DIR_NOT_EMPTY = 108, "Directory not empty", 403
    UNAUTHORIZED = 110, "The request requires user authentication", 401
    PREV_VALUE_REQUIRED = 201, "PrevValue is Required in POST form", 400
    TTL_NAN = 202, "The given TTL in POST form is not a number", 400
    INDEX_NAN = 203, "The given index in POST form is not a number", 400
    INVALID_FIELD = 209, "Invalid field", 400
    INVALID_FORM = 210, "Invalid POST form", 400
    REFRESH_VALUE = 211, "Value provided on refresh", 400
    REFRESH_TTL_REQUIRED = 212, "A TTL must be provided on refresh", 400
    RAFT_INTERNAL = 300, "Raft Internal Error", 500
    EVENT_INDEX_CLEARED = 401, "The event in requested index is outdated and cleared", 400

    def __init__(self, number: int, message: str, status: int) -> None:
        self.number = number
        self.message = message
        self.status = status


class V2Error(Exception):
    """A rejected v2 request."""

    def __init__(self, code: Code, cause: str | bytes = "", index: int = 0) -> None:
        self.code = code
        self.cause = cause if isinstance(cause, str) else cause.decode(errors="surrogateescape")
        """The path or other detail. Bytes that are not UTF-8 appear as lone surrogates."""
        self.index = index
        """The store's index, or 0 if the request did not reach the store."""
        super().__init__(f"{code.message} ({self.cause})")
