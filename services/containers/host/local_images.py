"""Find, pull and keep the images in this host's podman."""

from __future__ import annotations

import json
import os
import re
import tempfile
import threading
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from services.containers.api.errors import ApiError, NotFound
from services.containers.api.messages import Progress
from services.containers.host import paths, queries
from services.containers.model.container import normal_path
from services.containers.model.names import check_image, registry_path, with_tag
from services.containers.trust import admission
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import podman, unused_images

PINNED = "localhost/gear-pinned"
"""Images that gear needs have a tag here, so that `podman image prune` leaves them alone."""
_MAX_LINKS = 40


class Image(NamedTuple):
    id: str
    volumes: tuple[str, ...] = ()
    exposed_ports: tuple[int, ...] = ()
    has_check: bool = False
    tags: tuple[str, ...] = ()
    check_seconds: float = 0
    """How long its health check may fail before Docker would call a new container unhealthy."""
    created: str = ""
    """A time in the format of RFC 3339."""
    check: tuple[str, ...] = ()
    """Its health command, as `CMD` or `CMD-SHELL` and the words."""

    @property
    def is_pinned(self) -> bool:
        return _pin_name(self.id) in self.tags

    def is_built_as(self, name: str) -> bool:
        """Return whether `name` refers to this image as a local build.

        podman tags local builds in `localhost/`. So an image with the tag `localhost/app:latest` is
        built as `app`, and an image that has only `docker.io/library/app:latest` is not.
        """
        return f"localhost/{with_tag(name).removeprefix('localhost/')}" in self.tags


def find_image(name: str) -> Image | None:
    """Return an image that the host has."""
    done = queries.ask("image", "inspect", check_image(name))
    if done.returncode:
        return None
    document = json.loads(done.stdout)[0]
    config = document.get("Config") or {}
    ports = (port.partition("/") for port in config.get("ExposedPorts") or ())
    check = document.get("Healthcheck") or config.get("Healthcheck") or {}
    # A check's `Test` is a list such as ["CMD", "true"]. ["NONE"] turns the check off.
    test_kind = (check.get("Test") or ["NONE"])[0]
    return Image(
        id=document["Id"],
        volumes=tuple(sorted(map(normal_path, config.get("Volumes") or ()))),
        exposed_ports=tuple(
            sorted(int(port) for port, _, kind in ports if port.isdecimal() and kind != "udp")
        ),
        has_check=test_kind != "NONE",
        tags=tuple(document.get("RepoTags") or ()),
        check_seconds=_check_seconds(check) if check else 0,
        check=() if test_kind == "NONE" else tuple(check["Test"]),
        created=document.get("Created") or "",
    )


def _check_seconds(check: dict[str, int]) -> float:
    """Return the seconds after which Docker would give up on an image's health check.

    The check's times are in nanoseconds. A missing value or 0 means Docker's default, which is 30
    seconds for the interval and the timeout, and 3 for the retries.
    """
    attempt = sum(check.get(key) or 30 * 10**9 for key in ("Interval", "Timeout"))
    return (check.get("StartPeriod", 0) + (check.get("Retries") or 3) * attempt) / 10**9


def lacks_path(image_id: str, path: str) -> bool:
    """Return whether an image has nothing at a path, or False if the image cannot be mounted."""
    if not (root := podman.run("image", "mount", image_id, check=False).text.strip()):
        return False
    try:
        return not _exists_below(root, PurePosixPath(path))
    finally:
        podman.run("image", "unmount", image_id, check=False)


def _exists_below(root: str, path: PurePosixPath) -> bool:
    """Return whether a path exists, as seen by a process whose root directory is `root`.

    A symbolic link to /data thus leads to ROOT/data, and not to the host's /data.
    """
    for _ in range(_MAX_LINKS):
        parts = (*reversed(path.parents), path)
        link = next((part for part in parts if os.path.islink(f"{root}{part}")), None)
        if not link:
            return Path(f"{root}{path}").exists()
        target = link.parent / os.readlink(f"{root}{link}") / path.relative_to(link)
        path = PurePosixPath(normal_path(str(target)))
    return False


def is_built(name: str) -> bool:
    """Return whether a name refers to an image that was built locally, and cannot be pulled."""
    image = find_image(name)
    return bool(image and image.is_built_as(name))


def obtain_image(name: str, progress: Progress, *, pull: bool = False, login: str = "") -> Image:
    """Return an image, and pull it if the host lacks it or `pull` is set.

    The host's signature policy applies. `login` is the caller's, and takes the place of root's.
    Raises NotFound and Forbidden.
    """
    if not login:
        return _obtain(name, progress, (), pull=pull)
    registry = registry_path(name).partition("/")[0]
    directory = paths.real(paths.LOCK.parent)
    with tempfile.NamedTemporaryFile("w", prefix="gear-login-", dir=directory) as file:
        json.dump({"auths": {registry: {"auth": login}}}, file)
        file.flush()
        return _obtain(name, progress, (f"--authfile={file.name}",), pull=pull)


def _obtain(name: str, progress: Progress, flags: tuple[str, ...], *, pull: bool) -> Image:
    # `admit` returns true if it has pulled the image to check its signature. The tag may then have
    # moved, so the cached responses are dropped.
    if admission.admit(check_image(name), pull_flags=flags):
        queries.forget("image")
    before = find_image(name)
    if before and not pull:
        return before
    if re.fullmatch(r"(sha256:)?[0-9a-f]{64}", name):
        raise NotFound(f"this host has no image with the ID {name}")
    done = podman.run("pull", "--quiet", *flags, f"docker://{name}", check=False, timeout=None)
    if done.returncode and b"short-name" in done.stderr:
        # podman has refused a name without a registry, such as `nginx`, because the host has no
        # default registry. As in Docker, such a name then means an image of docker.io.
        done = podman.run(
            "pull", "--quiet", *flags, f"docker://docker.io/{name}", check=False, timeout=None
        )
    queries.forget("image")
    # The last word that podman prints is the ID of the image that it has pulled.
    image = find_image(done.text.split()[-1]) if done.returncode == 0 else None
    if not image:
        raise _pull_error(name, done, is_missing=not pull)
    progress(f"Pulled {name}")
    if before and before.id != image.id and not before.is_pinned:
        remove_untagged([before.id], progress)  # It has failed, or was never deployed.
    return image


def remove_untagged(image_ids: Collection[str], progress: Progress) -> None:
    """Remove those of some images that have no tag left, and that nothing uses."""
    if not image_ids:
        return
    try:
        unused_images.remove(image_ids, only_untagged=True)
    except StrakeError as error:
        progress(f"warning: cannot remove an old image: {error.message}")
    queries.forget("image")


def pin(image_id: str) -> None:
    """Give an image a tag in `PINNED`, which protects it from `podman image prune`."""
    queries.ask("tag", image_id, _pin_name(image_id), check=True)


@contextmanager
def pinning(image: Image, progress: Progress) -> Iterator[None]:
    """Pin an image in a thread while the block runs, so that pinning adds no delay."""

    def work() -> None:
        try:
            if not image.is_pinned:
                pin(image.id)
        except StrakeError as error:
            progress(f"warning: cannot protect the image from pruning: {error.message}")

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        thread.join()


def unpin(image_ids: Iterable[str]) -> None:
    """Remove gear's tag from images. The images themselves stay."""
    for image_id in image_ids:
        podman.run("untag", image_id, _pin_name(image_id), check=False)
        queries.forget("image", "tag")


def pinned_images() -> set[str]:
    listed = podman.run("images", "--no-trunc", "--quiet", f"--filter=reference={PINNED}").text
    return {line.removeprefix("sha256:") for line in listed.split()}


def _pin_name(image_id: str) -> str:
    return f"{PINNED}:{image_id[:16]}"


def _pull_error(name: str, done: proc.Completed, *, is_missing: bool) -> ApiError:
    reason = podman.reason(done)
    if refused := admission.refusal(name, done.stderr.decode(errors="replace")):
        return refused
    if "no space left" in reason:
        return ApiError(f"cannot pull the image {name}: the disk is full")
    reason = re.sub(r"^(copying system image.*?: |initializing source \S+: )+", "", reason)
    missing = "is not on this host and " if is_missing else ""
    message = f"the image {name} {missing}cannot be pulled: {reason}"
    if not re.search("unauthorized|authentication required|denied|invalid username", reason):
        return NotFound(message, "check the name, and that this host reaches the registry")
    registry = registry_path(name).partition("/")[0]
    return NotFound(message, "check the name, or log in", command=f"docker login {registry}")
