"""The files that a deployment file names. They are read on the machine that runs the command."""

from __future__ import annotations

import base64
import os
import stat
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from services.containers.api.errors import Invalid
from services.containers.deploy.description import Component, MountedFile
from services.containers.model import environment, settings
from services.containers.model.environment import Variables
from services.containers.model.settings import MAX_SECRET_BYTES
from services.lib.text import textfile


def read_text(path: Path, limit: int) -> str:
    """Return a text file of at most `limit` bytes. Raises Invalid."""
    return textfile.decode(_read_bytes(path, limit), str(path), Invalid)


def with_copies(component: Component, deployed: Component | None, *, is_remote: bool) -> Component:
    """Return a component in which copies replace the mounted files that its host cannot use.

    A file such as ./nginx.conf exists only on the machine that runs the command. For another host,
    its content is sent along, and is mounted as a podman secret.

    On this machine, a file is normally mounted as it is, with one exception. Suppose that the
    Compose secret ./db_password has the mode 0600, and the container that runs now got a copy of
    it. Every user in the container can read that copy, but could not read the file itself. So the
    new container gets a copy again.

    Args:
        deployed: the component as it runs now, if it does.
        is_remote: whether its host is another machine than this one.
    """
    copied_before = (
        {secret.path for secret in deployed.template.settings.secrets} if deployed else set()
    )

    def must_stay_a_copy(file: MountedFile) -> bool:
        return file.is_secret and file.path in copied_before and not _is_public(file.source)

    copied = [file for file in component.mounted_files if is_remote or must_stay_a_copy(file)]
    return _with_secrets_for(component, copied) if copied else component


def _with_secrets_for(component: Component, copied: list[MountedFile]) -> Component:
    template = component.template
    paths = {file.path for file in copied}
    secrets = [*settings.to_json(template.settings).get("Secrets", ()), *map(_copy, copied)]
    process = replace(template.settings, secrets=settings.from_json({"Secrets": secrets}).secrets)
    # A copied file is no longer a volume, so drop its mount and its options, each `PATH:OPTION`.
    options = (option for option in process.mount_options if option.split(":")[0] not in paths)
    process = replace(process, mount_options=tuple(options))
    volumes = tuple(volume for volume in template.volumes if volume.path not in paths)
    return replace(component, template=replace(template, settings=process, volumes=volumes))


def _copy(file: MountedFile) -> dict[str, Any]:
    """Return the JSON of a podman secret with a file's content.

    A Compose secret or config gets the default mode. Any other file stays readable by the same
    users as here: a world-readable file gets 0444 or 0555, and a private one keeps its mode and
    owner.
    """
    data = _read_bytes(Path(file.source), MAX_SECRET_BYTES, "put it into a volume")
    secret = {"Name": file.path, "Data": base64.b64encode(data).decode()}
    status = os.stat(file.source)
    if file.is_secret:
        return secret
    if _is_public(file.source):
        return {**secret, "Mode": 0o555 if status.st_mode & stat.S_IXUSR else 0o444}
    return {**secret, "Mode": status.st_mode & 0o777, "Uid": status.st_uid, "Gid": status.st_gid}


def _is_public(path: str) -> bool:
    return bool(os.stat(path).st_mode & stat.S_IROTH)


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
    """Reads files by paths that are relative to a deployment file."""

    directory: Path | None
    """The deployment file's directory, or None for a file from a URL, which may read no files."""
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
    """A replacement for `LocalFiles` that reads nothing, and returns placeholders.

    With `--with FILE`, a command acts on the containers of a deployment file. It needs only their
    names and hosts, and must work even if the secrets and environment files are missing.
    """

    def variables(self, path: str) -> tuple[str, Variables]:
        return path, {}

    def secret(self, path: str) -> tuple[str, bytes]:
        return path, b"unread"
