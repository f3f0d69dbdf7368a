"""The part of /usr/lib/strake/refuse-absent-disk that runs while a configured disk is absent."""

from __future__ import annotations

import json
import os
import sys
import syslog
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.config.disks import guard
from services.lib.machine import mounts


def obstacle(config: Mapping[str, Any], root: Path) -> str:
    """Return why the container with this OCI config must not start, or ""."""
    absent = [disk.target for disk in mounts.absent(root) if guard.is_disk(disk)]
    for mount in config.get("mounts") or ():
        source = str(mount.get("source", ""))
        real = os.path.realpath(f"{root}{source}")
        if not source.startswith("/"):
            continue
        for target in absent:
            if Path(real).is_relative_to(root / target[1:]):
                return f"the volume {source} needs the disk for {target}, which is not mounted"
    return ""


def main() -> int:
    """Copy a container's OCI config from stdin to stdout, which lets podman start the container.

    If the container needs a disk that is not mounted, report that and return 1 instead.
    """
    config = sys.stdin.buffer.read()
    if not (reason := obstacle(json.loads(config), Path("/"))):
        sys.stdout.buffer.write(config)
        return 0
    syslog.openlog("podman")
    syslog.syslog(syslog.LOG_ERR, f"a container was not started: {reason}")
    # podman discards what a hook prints, so write to podman's own standard error.
    with suppress(OSError), open(f"/proc/{os.getppid()}/fd/2", "a") as terminal:
        print(f"error: {reason}\nhint: see: strakectl health", file=terminal)
    return 1


if __name__ == "__main__":
    sys.exit(main())
