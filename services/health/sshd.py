"""Settings that sshd will reject at its next start, which may be weeks after the mistake."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem

_TEST = ("/usr/sbin/sshd", "-G", "-f", "/usr/lib/strake/sshd_config")


def is_needed(root: Path) -> bool:
    """Return whether the owner has changed the settings. The image's files all have one date."""
    directory = root / "etc/ssh/sshd_config.d"
    try:
        paths = [root / "etc/ssh/sshd_config", *directory.iterdir()]
        return any(os.lstat(path).st_mtime != system.build_time(root) for path in paths)
    except FileNotFoundError:
        return (root / "usr/lib/strake/sshd_config").exists()
    except OSError:
        return True


def collect(root: Path) -> Iterator[Problem]:
    """Yield a problem if sshd rejects its settings."""
    done = proc.run(_TEST, check=False, timeout=2 * system.TIMEOUT_S)
    if not done.returncode:
        return
    place = ""
    for line in done.stderr.decode(errors="replace").splitlines():
        if found := re.match(r"(/\S+?):? line (\d+): (?!Deprecated|Unsupported option)", line):
            place = f" in line {found[2]} of {found[1]}"
            break
    message = f"sshd rejects its settings{place}, so nobody can log in with SSH once it restarts"
    yield Problem("ssh-settings", message, "correct them, and test: sudo sshd -G", "critical")
