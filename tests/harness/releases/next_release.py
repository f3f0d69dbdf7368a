"""Build the release that follows this tree's, with changes that conflict with an owner's.

Unlike a derived release (see `derived`), it is a real build. It has its own os-release file and its
own Docker extension, and it adds a system user and a CA.
"""

import shutil
import time
from collections.abc import Callable
from pathlib import Path

from release.source_tree import versions
from services.lib.certificates import pki
from services.lib.release.version import Version
from tests.harness.releases.derived import BootableRelease
from tools.buildsystem import pants
from tools.reproduce import copy_tree
from tools.workspace import store_dir

OUTPUTS = {"os/image:strake": "os.image/strake", "os/image:docker-sysext": "os.image/docker-sysext"}
"""The targets of the release, and their outputs relative to a `dist` directory."""

NEW_USER = "next-release"
NEW_CA = "/usr/share/ca-certificates/mozilla/Next_Release.crt"

_OVERLAY = "os/rootfs/overlay"


def build(root: Path, version: Version, work: Path, log: Callable[[str], None]) -> BootableRelease:
    """Build `version` from a copy of the source tree `root`.

    Raises:
        BuildError: the build failed.
    """
    log(f"building {version}, which adds a system user and a CA")
    tree = work / "source"
    copy_tree(root, tree)
    versions.record(tree, version)
    additions = {
        "/usr/lib/sysusers.d/next-release.conf": f"u {NEW_USER} 490\n".encode(),
        NEW_CA: _self_signed_ca(),
    }
    for name, content in additions.items():
        path = tree / f"{_OVERLAY}{name}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    pants.package(list(OUTPUTS), tree, store_dir(), lambda _line: None, options=("--no-pantsd",))
    dist = shutil.move(tree / "dist", work / f"dist-{version}")
    shutil.rmtree(tree)
    image, extension = (Path(dist, folder) for folder in OUTPUTS.values())
    return BootableRelease.load(image, {"docker": extension / "docker.raw"})


def _self_signed_ca() -> bytes:
    key = pki.load_key(pki.new_key())
    now = time.time()
    return pki.issue("CA of the next release", key, now - 86400, now + 86400, ca=True).encode()
