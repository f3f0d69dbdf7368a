"""The routes that list, send and receive images."""

from __future__ import annotations

import hashlib
import json
import os
import re
import tarfile
import tempfile
from functools import cache, lru_cache
from pathlib import Path
from typing import IO, Any

from services.containers.api.errors import Forbidden, Invalid
from services.containers.api.messages import Request, Response
from services.containers.api.programs import output_of
from services.containers.host.local_images import PINNED
from services.containers.model.names import with_tag
from services.containers.transfer import checksum
from services.containers.transfer.lookup import inspect
from services.containers.trust import admission
from services.lib.machine import podman
from services.lib.release import architectures

SPOOL = "/var/tmp"
"""The directory that holds an upload until podman has loaded it."""
_EMULATORS = Path("/proc/sys/fs/binfmt_misc")
_ID = re.compile(r"[0-9a-f]{64}")
_TAGGED_NAME = re.compile(r"(localhost|[^/]*[.:][^/]*)/[a-z0-9._/-]+:\w[\w.-]*", re.ASCII)
"""Matches `REGISTRY/NAME:TAG`, where the registry is `localhost` or has a dot or a port."""


def list_images(request: Request) -> Response:
    """List the host's images."""
    try:
        status = _image_index().stat()
        images = _images((status.st_ino, status.st_ctime_ns))
    except FileNotFoundError:
        images = _images(object())  # A new object equals no earlier key, so podman is asked.
    names = sorted(name for image in images for name in image["Names"])
    return Response({"Images": images}, "".join(f"{name}\n" for name in names), prefer_text=True)


@cache
def _image_index() -> Path:
    """Return the file that podman replaces whenever an image or a name changes."""
    template = "{{.Store.GraphRoot}}/{{.Store.GraphDriverName}}-images/images.json"
    return Path(podman.run("info", "--format", template).text.strip())


@lru_cache(maxsize=1)
def _images(index_version: object) -> list[dict[str, Any]]:
    """Return the stored images, without the tags by which gear protects them from pruning.

    Starting podman is too slow to do for every request, so the result is cached. `index_version` is
    only the cache's key: it changes whenever podman replaces its index of images.
    """
    listed = {
        image["Id"]: image for image in json.loads(podman.run("images", "--format", "json").text)
    }
    return [
        {
            "Id": image_id,
            "Names": [
                name for name in image.get("Names") or () if not name.startswith(f"{PINNED}:")
            ],
            "Size": image["Size"],
        }
        for image_id, image in listed.items()
    ]


def describe(request: Request) -> Response:
    """Show the ID and the full name of the image `name`."""
    name = request.query.get("name", "")
    if "@" in name:
        raise Invalid(f"{name} is named by a digest, which a copy does not keep", "use a tag")
    image = inspect("image", name)
    return Response({"Id": image["Id"], "Name": full_name(name, image)})


def full_name(given: str, image: dict[str, Any]) -> str:
    """Return the stored name that the user means by `given`, or the image's ID if none fits.

    For `web`, that is `localhost/web:latest` if the image has this name, and otherwise any name
    that ends with `/web:latest`. `image` is the output of `podman image inspect`.
    """
    registry, _, rest = given.partition("/")
    tagged = with_tag(given)
    exact = [tagged, f"localhost/{tagged}"]
    if registry == "docker.io" and "/" not in rest:
        exact.append(tagged.replace("/", "/library/", 1))
    names = image.get("RepoTags") or []
    matches = [name for name in exact if name in names]
    matches += [name for name in names if name.endswith(f"/{tagged}")]
    return str(matches[0] if matches else image["Id"])


def send(request: Request) -> Response:
    """Export the image `name` as an archive."""
    # Docker's format keeps the image's ID and health check. Saved by ID, it carries no names.
    image_id = inspect("image", request.query.get("name", ""))["Id"]
    archive = output_of(["podman", "save", "--quiet", "--format=docker-archive", image_id])
    return Response(stream=checksum.appended(archive), content_type="application/x-tar")


def receive(request: Request) -> Response:
    """Load an uploaded image, if it has the announced ID and the signature policy allows it."""
    image_id = request.query.get("id", "")
    name = request.query.get("name", "")
    if not _ID.fullmatch(image_id):
        raise Invalid("the query parameter id must be the image's full ID")
    # A client that sends an image without a name repeats the ID as `name`.
    if name != image_id and not _TAGGED_NAME.fullmatch(name):
        raise Invalid(f"{name!r} is not a full name of the form REGISTRY/NAME:TAG")
    admission.admit_archive()
    is_from_registry = "/" in name and not name.startswith("localhost/")
    if is_from_registry and admission.requires_signature(name):
        raise Forbidden(
            f"the signature policy refuses {name}: a copy carries no signature",
            "pull it from its registry on this host",
        )
    # podman needs a file. This one has no name, so neither a crash nor a power cut leaves it.
    with tempfile.TemporaryFile(dir=SPOOL) as spool:
        spool.writelines(checksum.verified(request.upload))
        spool.seek(0)
        _check_contents(spool, image_id)
        podman.run(
            "pull",
            "--quiet",
            f"docker-archive:/proc/{os.getpid()}/fd/{spool.fileno()}",
            timeout=None,
        )
    if name != image_id:
        podman.run("tag", image_id, name)
    return Response()


def _check_contents(file: IO[bytes], image_id: str) -> None:
    """Raise Invalid unless an archive has exactly the announced image, and gives it no names.

    podman would tag the image with any names in the archive. The signature policy was asked only
    about the name in the request, so such a tag could pass an unsigned image off as a signed one.
    """
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            paths = [os.path.normpath(path) for path in archive.getnames()]
            (entry,) = json.loads(_member(archive, "manifest.json"))
            # podman matches JSON keys in any case, so `repotags` would work like `RepoTags`.
            has_names = any(key.casefold() == "repotags" and entry[key] for key in entry)
            config = _member(archive, entry["Config"])
    except (tarfile.TarError, KeyError, TypeError, ValueError, AttributeError):
        raise Invalid("the archive is not one image in Docker's format") from None
    # With two manifests, podman might read the one that was not checked here. An image's ID is the
    # digest of its configuration.
    if (
        has_names
        or paths.count("manifest.json") != 1
        or hashlib.sha256(config).hexdigest() != image_id
    ):
        raise Invalid(f"the archive must hold only the image {image_id[:12]}, without names")
    _check_architecture(config)


def _check_architecture(config: bytes) -> None:
    """Refuse an image whose programs this host can neither run nor emulate."""
    try:
        needed = architectures.find(str(json.loads(config)["architecture"]))
    except (KeyError, TypeError, ValueError):
        return  # podman judges a malformed configuration.
    own = architectures.running()
    if needed and needed != own and not (_EMULATORS / f"qemu-{needed.kernel}").exists():
        raise Invalid(
            f"the image is for {needed}, and this host is {own}",
            f"build it on a host that is {own}, or pull it from a registry",
        )


def _member(archive: tarfile.TarFile, name: str) -> bytes:
    if (file := archive.extractfile(name)) is None:
        raise KeyError(name)
    return file.read(16 * 1024 * 1024)
