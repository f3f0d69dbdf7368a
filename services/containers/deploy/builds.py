"""Build a deployment's images on a host, from directories of the machine that runs the command."""

from __future__ import annotations

import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from services.containers.api.errors import Invalid
from services.containers.api.messages import Progress, Stream
from services.containers.client import Client, Host
from services.containers.deploy.description import Build
from services.containers.host import queries
from services.containers.transfer import checksum

_CHUNK_BYTES = 256 * 1024


def run(client: Client, host: Host, image: str, build: Build, say: Progress) -> str:
    """Build an image on a host, and return its ID.

    If the sources are unchanged, podman's build cache on that host gives the same ID as before.
    """
    say(f"build {image} on {host}")
    query = {"tag": image, "file": build.containerfile, "target": build.target}
    query |= {f"arg.{name}": value for name, value in build.arguments}
    upload = archive(build.context)
    built = client.request(host, "PUT", "/build-image/archive", query=query, upload=upload)
    queries.forget("image")
    return str(built.data["Image"])


def archive(directory: Path) -> Iterator[bytes]:
    """Return a directory's files as a tar archive with a checksum. Raises Invalid.

    `.git` and device files are left out. The whole archive is first written to a temporary file, so
    a file that cannot be read is reported before the upload begins.
    """

    def source_only(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if entry.name.endswith("/.git") or entry.isdev() else entry

    def chunks() -> Stream:
        with spool:
            yield from iter(lambda: spool.read(_CHUNK_BYTES), b"")

    spool = tempfile.TemporaryFile()  # noqa: SIM115
    try:
        with tarfile.open(fileobj=spool, mode="w") as tar:
            tar.add(directory.resolve(), ".", filter=source_only)
    except OSError as error:
        spool.close()
        raise Invalid(f"cannot send {error.filename or directory}: {error.strerror}") from None
    spool.seek(0)
    return checksum.appended(chunks())
