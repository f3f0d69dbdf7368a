"""The exception of `tools.containerfile`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from services.lib.errors import StrakeError


class ContainerfileError(StrakeError):
    """A Containerfile is invalid, or one of its instructions failed."""


@contextmanager
def located(where: str) -> Iterator[None]:
    """Put `FILE:LINE` before the message of any error."""
    try:
        yield
    except StrakeError as error:
        raise ContainerfileError(f"{where}: {error.message}", error.hint) from error
