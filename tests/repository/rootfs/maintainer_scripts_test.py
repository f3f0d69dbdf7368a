"""Every package's maintainer scripts must have been reviewed, because the build skips them."""

import json
import re
import tomllib
from pathlib import Path

REVIEWS = "os/rootfs/maintainer-scripts.toml"


def test_every_package_is_reviewed_once():
    paths = ("os/packages/packages.lock", "os/packages/arm64/packages.lock")
    rows = [row for path in paths for row in json.loads(Path(path).read_text())["packages"]]
    shipped = {"image", "metal", "docker", "kubernetes"}
    packages = {row["name"] for row in rows if shipped & set(row["sets"])}
    # The name of the kernel's package changes with its version and architecture.
    packages = {re.sub(r"^linux-image-.*", "linux-image-amd64", name) for name in packages}
    reviewed = [
        name for names in tomllib.loads(Path(REVIEWS).read_text()).values() for name in names
    ]
    new, gone = sorted(packages - set(reviewed)), sorted(set(reviewed) - packages)
    assert not new, f"read their preinst and postinst, and add them to {REVIEWS}: {new}"
    assert not gone, f"remove them from {REVIEWS}: {gone}"
    assert len(reviewed) == len(packages)
