"""Finds what the extensions of Flatcar's bakery and their sysupdate.d(5) transfers expect.

The *bakery* is Flatcar's collection of ready-made system extensions. A *transfer* is a file that
tells systemd-sysupdate where to download new versions, and where to store them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.apply.reloads import EXTENSION_DIRECTORIES
from services.config.desired import Level
from services.config.notice import Notice, about_file
from services.config.predict.inventory import UNKNOWN
from services.config.predict.setup import ProvisionedMachine
from services.lib.systemd import unit_file

_TRANSFER = re.compile(r"/(?:etc|run|usr/local/lib)/sysupdate(?:\.[^/]+)?\.d/[^/]+")
_UNSIGNED = "anybody who controls the server can install programs that run as root"
_NEEDS_CONTAINERD = ("kubernetes", "nerdctl", "kata-containers", "nvidia-runtime")
_HAS_RUNTIME = ("containerd", "crio", "k3s", "rke2")
_DOCKER = "list docker in /etc/strake/extensions.conf"


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's transfers and extension images."""
    for path, text in setup.texts.items():
        if _TRANSFER.fullmatch(path):
            yield from _transfer(path, text, setup)
    for path, text in setup.code.items():
        if found := re.search(r"systemd-sysupdate .*(--verify[= ](?:no|false|off|0))", text):
            yield about_file(path, f"{path or 'the script'} has {found[1]}: {_UNSIGNED}", found[1])
    if not setup.has_docker:
        yield from _missing_engines(setup)


def _transfer(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    # `UNKNOWN` stands for content that would have to be downloaded.
    if UNKNOWN in setup.machine.content(path) and "/noop." not in path:
        note = f"{path} is not checked: if it has Verify=false, as the bakery's do, {_UNSIGNED}"
        yield about_file(path, note, level=Level.INFO)
    settings = unit_file.settings(text)
    verify = settings.get("Transfer", {}).get("Verify", "")
    if verify.lower() in ("0", "f", "false", "n", "no", "off"):
        yield about_file(path, f"{path} has Verify={verify}: {_UNSIGNED}", "Verify")
    target = settings.get("Target", {})
    directory = target.get("Path", "")
    if target.get("Type") == "partition" or directory.startswith(("auto", "/dev/")):
        reason = "systemd-sysupdate.service may not open disks; strakectl updates the system"
        yield about_file(path, f"{path} fails: {reason}", "Target")
    elif directory.startswith(("/usr/", "/oem")) and setup.machine.is_read_only(f"{directory}/x"):
        yield about_file(path, f"{path} fails: {directory} is read-only", directory)


def _missing_engines(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the extensions that lack containerd or Docker Engine, which Flatcar has built in."""
    images = {
        path.rpartition("/")[2]: path
        for path in setup.intent.paths
        if path.startswith(EXTENSION_DIRECTORIES) and setup.machine.resolve(path) != "/dev/null"
    }
    has_runtime = (
        "kubernetes" in setup.extensions
        or setup.units.exists("containerd.service")
        or any(name.startswith(_HAS_RUNTIME) for name in images)
    )
    for name, path in images.items():
        if name.startswith(_NEEDS_CONTAINERD) and not has_runtime:
            text = f"the bakery's {name} needs containerd: add its extension too, or {_DOCKER}"
            yield about_file(path, text)
        elif name.startswith("docker-buildx"):
            yield about_file(path, f"{name} needs Docker Engine: {_DOCKER}")
