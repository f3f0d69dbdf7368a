"""Download the pinned images that a Containerfile names into the store.

    python3 -m tools.containerfile.pull --store DIR --spec step.json

This is the only part of a build that uses the network, and podman's logins and mirrors. Everything
is verified against the pinned digest. An image that is in the store is not requested again.
"""

from __future__ import annotations

import hashlib
import json
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.lib.http.client import Client
from services.lib.http.download import Downloader
from services.lib.http.errors import HttpError
from services.lib.oci import artifact, endpoints, reference
from services.lib.oci.registry import Registry
from tools.containerfile import plan, references, words
from tools.containerfile.errors import ContainerfileError, located
from tools.containerfile.references import Pinned
from tools.containerfile.spec import Log, Spec, main
from tools.image.tree import oci
from tools.image.tree.nodes import Blob

_DOCKER_INDEX = "application/vnd.docker.distribution.manifest.list.v2+json"
_ACCEPT = {"Accept": ",".join((artifact.INDEX, oci.MANIFEST, _DOCKER_INDEX, oci.DOCKER_MANIFEST))}
_TIMEOUT_S = 20.0
_SHA256 = re.compile(r"sha256:([0-9a-f]{64})")


def pull_all(spec: Spec, store: Path, log: Log) -> None:
    """Download the images that the store lacks. Raises ContainerfileError."""
    for where, name in _named_images(spec.plan(), spec.build_args):
        with located(where):
            pinned = references.pinned(name)
            if not pinned.archive(store).exists():
                log(f"fetch {pinned}")
                pull(pinned, store, endpoints.Places())


def _named_images(
    stages: plan.ContainerfilePlan, given: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield `FILE:LINE` and the name of each image with a digest in FROM, --from or --mount."""
    for stage in stages.stages:
        names = [(stage.where, stage.base)]
        variables = dict(stages.arguments)
        for instruction in stage.instructions:
            # A variable of the base image is not known yet. The build reports what that breaks.
            with suppress(ContainerfileError):
                if instruction.name == "ARG":
                    variables |= plan.declared(instruction, variables, given)
                for flag, value in instruction.flags:
                    sources = _sources(flag, words.expand(value, variables))
                    names += [(instruction.where, source) for source in sources]
        yield from ((where, name) for where, name in names if "@" in name)


def _sources(flag: str, value: str) -> list[str]:
    """Return NAME of `--from=NAME` or of `--mount=type=bind,from=NAME`."""
    options = f"{flag}={value}".removeprefix("mount=")
    return re.findall(r"(?:^|,)from=([^,]+)", options)


def pull(pinned: Pinned, store: Path, places: endpoints.Places) -> None:
    """Download an image from the first of its mirrors that has it. Raises StrakeError."""
    client = Client(_TIMEOUT_S, allow_downgrade=True)
    target = pinned.archive(store)
    target.parent.mkdir(parents=True, exist_ok=True)
    *mirrors, own = endpoints.endpoints(reference.parse(f"oci://{pinned.repository}"), places)
    for endpoint in (*mirrors, own):
        try:
            with tempfile.TemporaryDirectory(dir=target.parent) as name:
                scratch = Path(name)
                registry = Registry(endpoint, client, places)
                image = _download(registry, pinned, scratch)
                oci.write_archive(oci.layout(image, pinned.repository), scratch / "image")
                (scratch / "image").replace(target)
                return
        except HttpError as error:
            if endpoint is own:
                hint = _hint(error)
                raise ContainerfileError(f"cannot download {pinned}: {error}", hint) from error
        except (LookupError, TypeError, ValueError) as error:
            raise ContainerfileError(f"{pinned} is not a container image") from error


def _hint(error: HttpError) -> str:
    if getattr(error, "status", 0) == 404:
        return "check the name and the digest; the registry may have deleted the image"
    return error.hint or "check the registry, and try again"


def _download(registry: Registry, pinned: Pinned, scratch: Path) -> oci.Image:
    manifest = _manifest(registry, f"sha256:{pinned.sha256}")
    if "manifests" in manifest:
        fitting = [entry for entry in manifest["manifests"] if _fits(entry.get("platform", {}))]
        if not fitting:
            raise ContainerfileError(f"{pinned} has no image for linux/amd64")
        manifest = _manifest(registry, fitting[0]["digest"])
    config = _blob(registry, manifest["config"], scratch).read()
    if not _fits(json.loads(config)):
        raise ContainerfileError(f"{pinned} is not an image for linux/amd64")
    stored = [_blob(registry, entry, scratch) for entry in manifest["layers"]]
    return oci.assemble(config, stored, scratch)


def _fits(platform: Mapping[str, str]) -> bool:
    return (platform.get("os"), platform.get("architecture")) == ("linux", "amd64")


def _manifest(registry: Registry, digest: str) -> dict[str, Any]:
    path = f"manifests/sha256:{_hex(digest)}"
    with registry.open(path, headers=_ACCEPT, progress=Downloader().progress(digest)) as response:
        data = response.read_all(artifact.MAX_MANIFEST_BYTES)
    _verify(hashlib.sha256(data).hexdigest(), digest)
    return dict(json.loads(data))


def _blob(registry: Registry, entry: Mapping[str, Any], scratch: Path) -> Blob:
    digest = entry["digest"]
    path = scratch / _hex(entry["digest"])
    with path.open("wb") as out:
        for chunk in Downloader().download(registry, f"blobs/{digest}", digest):
            out.write(chunk)
            if out.tell() > entry["size"]:
                break  # The digest will not match.
    blob = Blob.of_file(path)
    _verify(blob.sha256, digest)
    return blob


def _hex(digest: str) -> str:
    if not (match := _SHA256.fullmatch(digest)):
        raise ValueError(digest)
    return match[1]


def _verify(sha256: str, digest: str) -> None:
    if sha256 != _hex(digest):
        raise ContainerfileError(
            f"the registry's copy of {digest} has another digest",
            "the registry or a proxy has damaged it",
        )


if __name__ == "__main__":
    main(pull_all)
