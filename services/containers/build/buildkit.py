"""Builds from a Containerfile with BuildKit, on a machine where a daemon runs.

podman remains the machine's image store. BuildKit may pull no image itself, because it does not
know the signature policy. Whenever it names an image that it lacks, podman obtains that image, and
the build starts again with it as a named context. The result comes back as an archive.

The client is imported only when there is a daemon, because grpcio is slow to load.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from services.containers.api.errors import ApiError
from services.containers.build import engine, source
from services.containers.build.steps import StepFailed, Steps
from services.containers.host import local_images, paths
from services.containers.trust import admission
from services.lib.machine import podman

if TYPE_CHECKING:
    from services.lib.buildkit import Client, Dockerfile, Event, OciLayout, Result

SOCKETS = (
    ("run/buildkit/buildkitd.sock", "run/buildkit/buildkitd.sock"),
    ("run/docker.sock", "run/docker.pid"),
)
"""Each socket, and the file that shows that its daemon runs.

Docker's socket does not show that, and a connection to it might start dockerd.
"""
_DENIED = re.compile(r'source "docker-image://([^"]+)" denied by policy')
_IGNORE_KINDS = ("container", "docker")
_MAX_IMAGES = 100
_GZIP_MAGIC = b"\x1f\x8b"


def connect(steps: Steps, *, required: bool) -> Client | None:
    """Return a client of a running daemon that can exchange images with podman, if there is one.

    Raises:
        ApiError: there is none, although it is required.
    """
    cause = "neither buildkitd nor dockerd is running"
    for socket, running_marker in SOCKETS:
        if not os.path.exists(paths.ROOT / running_marker):
            continue
        from services.lib.buildkit import Client, DaemonError

        try:
            admission.admit_archive()
            client = Client(f"unix://{paths.ROOT / socket}")
        except (admission.ImageRefused, DaemonError) as error:
            cause = error.message
        else:
            if not client.daemon.is_limited:
                return client
            client.close()
            cause = "dockerd does not use the containerd image store"
        if not required:
            steps.say(f"BuildKit is not used: {cause}")
    if required:
        raise ApiError(f"cannot build with BuildKit: {cause}", "use --engine podman")
    return None


@contextmanager
def built(
    steps: Steps,
    client: Client,
    containerfile: Path,
    context: Path,
    work: Path,
    *,
    arguments: Mapping[str, str],
    labels: Mapping[str, str],
    uses_cache: bool,
    target: str = "",
) -> Iterator[str]:
    """Build an image without a name, put it into podman's store, and yield its ID.

    If the block fails, a new image is removed again.
    """
    from services.lib.buildkit import Dockerfile

    ignore_files = (
        f"{stem}.{kind}ignore" for stem in (containerfile.name, "") for kind in _IGNORE_KINDS
    )
    spec = Dockerfile(
        context,
        file=containerfile,
        ignore_file=source.find(context, *ignore_files),
        args=arguments,
        labels=labels,
        no_cache=not uses_cache,
        target=target,
    )
    steps.say(f"Building with BuildKit at {client.address}")
    archive = work / "image.tar"
    with client:
        image = _solve(steps, client, spec, archive).config_digest.removeprefix("sha256:")
    is_new = not engine.image_id(image)
    try:
        if is_new:
            # Read as an OCI archive, which it also is, the image would lose its HEALTHCHECK.
            argv = ["podman", "pull", "--quiet", f"docker-archive:{archive}"]
            steps.run("storing the image", argv, env={"TMPDIR": str(work)}, on_line=lambda _: None)
        archive.unlink()
        yield image
    except BaseException:
        if is_new:
            podman.run("rmi", "--no-prune", image, check=False)
        raise


def _solve(steps: Steps, client: Client, spec: Dockerfile, archive: Path) -> Result:
    from services.lib.buildkit import BuildError, Output, PlainProgress, Step

    bases: dict[str, OciLayout] = {}
    show = PlainProgress(steps.say)

    def report(event: Event) -> None:
        if not (isinstance(event, Step) and _DENIED.search(event.error)):
            show(event)

    while True:
        try:
            return client.build(
                replace(spec, contexts=bases),
                outputs=[Output("docker", archive, {"compression": "uncompressed"})],
                logins=lambda _host: None,
                deny=["docker-image://*"],
                progress=report,
                timeout=steps.remaining_s("the build"),
            )
        except BuildError as error:
            steps.remaining_s("the build")  # This raises if the time is up.
            denied = _DENIED.search(error.message)
            if not denied or denied[1] in bases or len(bases) >= _MAX_IMAGES:
                message = error.message.replace(f"{spec.context}/", "")
                raise StepFailed(f"the build failed: {message}") from None
        name = denied[1]
        image = _obtain(steps, name)
        bases[name] = _export(steps, image, archive.with_name(f"base{len(bases)}"))


def _obtain(steps: Steps, name: str) -> str:
    """Return the ID of an image that the policy admits.

    BuildKit turns `app` into docker.io/library/app, but the Containerfile may mean a local image.
    So the short name is tried first.
    """
    short = re.sub(r"^docker\.io/(?:library/)?", "", name)
    return local_images.obtain_image(
        short if local_images.find_image(short) else name, steps.say
    ).id


def _export(steps: Steps, image: str, directory: Path) -> OciLayout:
    """Write an image as a layout, in Docker's format, which has ONBUILD, SHELL and HEALTHCHECK."""
    from services.lib.buildkit import OciLayout

    blobs = directory / "blobs/sha256"
    blobs.parent.mkdir(parents=True)
    argv = ["podman", "save", "--quiet", "--format=docker-dir", f"--output={blobs}", image]
    steps.run("reading the base image", argv, env={"TMPDIR": str(directory)})
    manifest = json.loads((blobs / "manifest.json").read_bytes())
    for layer in manifest["layers"]:
        # podman labels its uncompressed layers as compressed.
        with (blobs / layer["digest"].removeprefix("sha256:")).open("rb") as file:
            if file.read(len(_GZIP_MAGIC)) != _GZIP_MAGIC:
                layer["mediaType"] = layer["mediaType"].removesuffix(".gzip")
    data = json.dumps(manifest).encode()
    digest = hashlib.sha256(data).hexdigest()
    (blobs / digest).write_bytes(data)
    return OciLayout(directory, f"sha256:{digest}")
