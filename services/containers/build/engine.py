"""The podman commands of a build."""

from __future__ import annotations

import json
import os
import re
import resource
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from services.containers.build import sandbox
from services.containers.build.s2i import Builder
from services.containers.build.steps import Steps
from services.lib.machine import podman

_PODMAN_LIMIT = 1 << 20
"""The limit of open files and of processes that podman sets by default."""
_STORED = re.compile(r"--> ([0-9a-f]{11,64})")
"""The line in which podman prints the start of the ID of the image that a step has stored."""


def image_id(name: str) -> str:
    """Return the ID of a stored image, or an empty string."""
    return podman.run("image", "inspect", "--format={{.Id}}", name, check=False).text.strip()


def describe(name: str) -> Builder:
    image = json.loads(podman.run("image", "inspect", name).stdout)[0]
    config = image.get("Config") or {}
    assignments = (pair.partition("=") for pair in config.get("Env") or ())
    environment = {variable: value for variable, _, value in assignments}
    return Builder(image["Id"], config.get("User", ""), config.get("Labels") or {}, environment)


@contextmanager
def mounted(image: str) -> Iterator[Path]:
    """Yield the directory with an image's files."""
    root = Path(podman.run("image", "mount", image).text.strip())
    try:
        yield root
    finally:
        podman.run("image", "unmount", image, check=False)


def tag(image: str, name: str) -> None:
    podman.run("tag", image, name)


def remove(image: str) -> bool:
    """Remove a name, or an image that no container uses. Return whether it is gone."""
    return podman.run("rmi", "--ignore", image, check=False).returncode == 0


def has_names(image: str) -> bool:
    return bool(json.loads(podman.run("image", "inspect", image).stdout)[0].get("RepoTags"))


@contextmanager
def built(
    steps: Steps, containerfile: Path, context: Path, work: Path, options: Sequence[str]
) -> Iterator[str]:
    """Build an image without a name, and yield its ID.

    If the build or the block fails, the images that the build has stored are removed.
    """
    ids_before = podman.run("images", "--all", "--quiet", "--no-trunc").text
    stored_prefixes: list[str] = []

    def report(line: str) -> None:
        if match := _STORED.fullmatch(line):
            stored_prefixes.append(match[1])
        if not is_outcome(line):
            steps.say(line)

    try:
        command = ["podman", *build_words(containerfile, work), *options, str(context)]
        steps.run(
            "the build", command, env={"TMPDIR": str(work)}, on_line=report, containers_first=True
        )
        yield built_id(work)
    except BaseException:
        # podman refuses to remove by ID an image with children, which another build may need.
        listing = podman.run(
            "images", "--all", "--format={{.Id}} {{.Repository}}", check=False
        ).text
        for prefix in reversed(stored_prefixes):
            is_unnamed = re.search(rf"^{prefix}\w* <none>", listing, re.MULTILINE)
            if prefix not in ids_before and is_unnamed:
                podman.run("rmi", "--no-prune", prefix, check=False)
        raise


def build_words(containerfile: Path, work: Path) -> list[str]:
    """Return the arguments of podman that every build has."""
    # The OCI format has no HEALTHCHECK, on which a deployment relies.
    options = ["--format=docker", "--force-rm", f"--iidfile={work / 'image-id'}", *_limits()]
    return ["build", *options, f"--file={containerfile}"]


def built_id(work: Path) -> str:
    return (work / "image-id").read_text().strip().removeprefix("sha256:")


def is_outcome(line: str) -> bool:
    """Return whether a line of a build is the image's ID or podman's error, which come later."""
    return bool(re.fullmatch(r"[0-9a-f]{64}|Error: building at STEP .*", line))


def _limits() -> Iterator[str]:
    """Yield options that give a build this process's hard limits.

    podman would try to raise them, which fails on a host that is itself a container.
    """
    for name, kind in (("nofile", resource.RLIMIT_NOFILE), ("nproc", resource.RLIMIT_NPROC)):
        _soft, hard = resource.getrlimit(kind)
        if 0 < hard < _PODMAN_LIMIT:
            yield f"--ulimit={name}={hard}:{hard}"


def run_once(
    steps: Steps,
    what: str,
    image: str,
    command: Sequence[str],
    mounts: Mapping[Path, str],
    *,
    user: str = "",
    stdout: IO[bytes] | None = None,
    confined: bool = False,
) -> None:
    """Run a command in a container that is removed afterwards."""
    name = f"gear-build-{os.urandom(6).hex()}"
    argv = ["podman", "run", "--rm", f"--name={name}", "--pull=never", "--no-healthcheck"]
    argv += ["--log-driver=none", f"--entrypoint={json.dumps(command)}"]
    argv += sandbox.run_options() if confined else []
    argv += [f"--volume={outside}:{inside}:Z" for outside, inside in mounts.items()]
    try:
        steps.run(what, [*argv, *([f"--user={user}"] if user else []), image], stdout=stdout)
    except BaseException:
        podman.run("rm", "--force", "--time=0", "--volumes", "--ignore", name, check=False)
        raise
