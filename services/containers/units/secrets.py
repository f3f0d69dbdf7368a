"""Secret files, and variables with line breaks, as podman's secrets.

podman's file of variables cannot hold a line break. Its own environment could, but that belongs to
a root process on the host, which obeys names such as LD_PRELOAD. The secrets are made from
private files together with their container, and are removed with it.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from services.containers.host import paths
from services.containers.model.container import Container
from services.containers.model.environment import Variables, is_multiline


class PodmanSecret(NamedTuple):
    name: str
    file: PurePosixPath
    """The private file that holds `text`, which is `data` in base64."""
    data: bytes
    use: str
    """The rest of the option `--secret`."""

    @property
    def text(self) -> str:
        return base64.b64encode(self.data).decode() + "\n"

    @property
    def option(self) -> str:
        return f"--secret={self.name},{self.use}"


def of(container: Container, variables: Variables) -> list[PodmanSecret]:
    data_and_uses = [
        (
            secret.data,
            f"type=mount,target={secret.path},mode={secret.mode:04o},uid={secret.uid},gid={secret.gid}",
        )
        for secret in container.settings.secrets
    ]
    data_and_uses += [
        (value.encode(), f"type=env,target={name}")
        for name, value in sorted(variables.items())
        if is_multiline(value)
    ]
    if not data_and_uses:
        return []
    name_prefix = prefix(container.name)
    return [
        PodmanSecret(
            name=f"{name_prefix}{number}",
            file=paths.VARIABLE_FILES / f"{container.name}.secret{number}",
            data=data,
            use=use,
        )
        for number, (data, use) in enumerate(data_and_uses)
    ]


def prefix(container: str) -> str:
    """Return the start of the names of a container's secrets."""
    # podman 4 allows only 64 characters, which a container's name may nearly fill.
    return f"gear-{container[:32]}-{hashlib.sha256(container.encode()).hexdigest()[:16]}-"


def commands(secrets: Sequence[PodmanSecret]) -> Iterator[str]:
    """Yield the lines of a shell function that create the secrets."""
    if secrets:
        yield "podman secret rm $secret_names >/dev/null 2>&1"
    for secret in secrets:
        yield f"base64 -d {secret.file} | podman secret create {secret.name} - >/dev/null || return"
