"""Parsers for command arguments: raw bytes, IDs, URLs and values read from stdin."""

from __future__ import annotations

import os
import sys

from services.etcd.ctl.errors import CtlError, bad_args, bad_feature
from services.etcd.ctl.invocation import Invocation
from services.etcd.urls import parse_urls
from services.lib.text.gotext import GoError, parse_int, quote


def arg_bytes(text: str) -> bytes:
    """Return the original bytes of a command-line argument."""
    return os.fsencode(text)


def lease_id(text: str) -> int:
    """Parse a hexadecimal lease ID. Raises CtlError if it is invalid."""
    try:
        return parse_int(text, 16)
    except GoError as error:
        raise bad_args(f"bad lease ID arg ({error}), expecting ID in Hex") from error


def member_id(text: str) -> int:
    """Parse a hexadecimal member ID. Raises CtlError if it is invalid."""
    try:
        return parse_int(text, 16, signed=False)
    except GoError as error:
        raise bad_args(f"bad member ID arg ({error}), expecting ID in Hex") from error


def peer_urls(text: str) -> tuple[str, ...]:
    """Parse and validate comma-separated URLs as etcd does. Raises CtlError if any is invalid."""
    try:
        return parse_urls(text.split(","))
    except ValueError as error:
        raise CtlError(str(error)) from None


def from_stdin() -> bytes:
    """Read stdin to its end."""
    return sys.stdin.buffer.read()


def word_from_stdin() -> str:
    """Read a line from stdin and return its first word. Used for non-interactive passwords."""
    line = sys.stdin.buffer.readline().decode(errors="surrogateescape")
    return line.split()[0] if line.split() else ""


def is_serializable(invocation: Invocation) -> bool:
    """Return whether `--consistency` allows a stale result. Raises CtlError if it is unknown."""
    consistency = invocation.get_string("consistency")
    if consistency not in ("l", "s"):
        raise bad_feature(f"unknown consistency flag {quote(consistency.encode())}")
    return consistency == "s"
