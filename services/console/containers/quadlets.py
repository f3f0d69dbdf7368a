"""The services that Quadlet has generated (see podman-systemd.unit(5)), and those of gear."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

GENERATED = Path("/run/systemd/generator")
GEAR_DEFINITIONS = Path("/etc/containers/gear")


@dataclass(frozen=True, slots=True)
class Quadlet:
    """A service that runs one container.

    Attributes:
        source: the path of its `.container` file, or of gear's definition.
        contains: whether the container is in the service's cgroup, and so under its limits.
        sets_limits: whether the file passes limits of its own to podman.
        passes_limits: whether the service gives its limits to a container outside its cgroup.
    """

    unit: str
    image: str
    source: str
    contains: bool
    sets_limits: bool
    passes_limits: bool = False


def find(directory: Path) -> Iterator[Quadlet]:
    """Yield the services in a generator's directory, including the instances of templates."""
    for path in sorted(directory.glob("*.service")):
        with suppress(OSError):  # systemd empties the directory when it reloads.
            text = path.read_text(errors="replace")
            if "\n[X-Container]\n" in text and not path.name.endswith("@.service"):
                yield _parse(path.name, text)


def find_gears(directory: Path) -> Iterator[Quadlet]:
    """Yield gear's services. Each passes its limits on to its container's scope at the start."""
    for path in sorted(directory.glob("ctr-*.sh")):
        with suppress(OSError):
            text = path.read_text(errors="replace")
            image = re.search("^image='?([^'\n]*)", text, re.MULTILINE)
            yield Quadlet(
                unit=f"{path.stem}.service",
                image=image[1] if image else "",
                source=str(path),
                contains=False,
                sets_limits=bool(re.search("^ +--(memory|cpus)=", text, re.MULTILINE)),
                passes_limits=True,
            )


def _parse(unit: str, text: str) -> Quadlet:
    def last(key: str) -> str:
        values: list[str] = re.findall(rf"^{key}=(.*)$", text, re.MULTILINE)
        return values[-1] if values else ""

    command = last("ExecStart")
    # Only with `--cgroups=split` does podman keep the container in the service's cgroup.
    cgroup_modes = re.findall(r" --cgroups[= ](\S+)", command)
    return Quadlet(
        unit=unit,
        image=last("X-ContainerImage") or last("Image") or last("Rootfs"),
        source=last("SourcePath"),
        contains=bool(cgroup_modes) and cgroup_modes[-1] == "split",
        sets_limits=bool(re.search(r' "?--(memory|cpus|cpu-quota)[= ]', command)),
    )
