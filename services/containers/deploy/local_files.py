"""The files that a deployment file names. They are read on the machine that runs the command."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path

from services.containers.api.errors import Invalid
from services.containers.model import environment
from services.containers.model.environment import Variables
from services.containers.model.settings import MAX_SECRET_BYTES
from services.lib.text import textfile


def read_text(path: Path, limit: int) -> str:
    """Return a text file of at most `limit` bytes. Raises Invalid."""
    return textfile.decode(_read_bytes(path, limit), str(path), Invalid)


def _read_bytes(path: Path, limit: int, hint: str = "") -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(limit + 1)
    except OSError as error:
        raise Invalid(f"{path}: cannot be read: {str(error.strerror).lower()}") from None
    if len(data) > limit:
        raise Invalid(f"{path} is larger than {limit} bytes", hint)
    return data


@dataclass
class LocalFiles:
    directory: Path | None
    """That of the deployment file. One from a URL has none, and may read no local files."""
    warnings: list[str] = field(default_factory=list)

    def path(self, name: str) -> Path:
        if self.directory is None:
            raise Invalid(
                f"a file from a URL cannot name the local file {name}", "download it first"
            )
        if not name.isprintable():
            raise Invalid(f"{name!r} is not a path")
        return Path(os.path.normpath(self.directory / os.path.expanduser(name)))

    def text(self, name: str) -> str:
        return read_text(self.path(name), environment.MAX_TOTAL_BYTES)

    def variables(self, path: str) -> tuple[str, Variables]:
        full = str(self.path(path))
        variables, warnings = environment.parse_file(self.text(path), full)
        self.warnings += warnings
        return full, variables

    def secret(self, path: str) -> tuple[str, bytes]:
        full = self.path(path)
        return str(full), _read_bytes(full, MAX_SECRET_BYTES, "put it into a volume")


class Unread:
    """Takes the place of the files for a command that needs only a deployment's instances."""

    def variables(self, path: str) -> tuple[str, Variables]:
        return path, {}

    def secret(self, path: str) -> tuple[str, bytes]:
        return path, b"unread"
