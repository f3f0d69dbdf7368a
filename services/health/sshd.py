"""Settings that sshd will reject at its next start, which may be weeks after the mistake."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl

_TEST = ("/usr/sbin/sshd", "-G", "-f", "/usr/lib/strake/sshd_config")
"""Prints the settings in effect, or fails. sshd starts with this file, which includes /etc's."""


def is_needed(root: Path) -> bool:
    """Return whether the owner may have changed the settings, a host key or sshd's units.

    All files of the image have the time of the build, so a file with another time is the owner's.
    """
    directory = root / "etc/ssh/sshd_config.d"
    try:
        if _is_alias_masked(root) or any(map(_is_unusable, root.glob("etc/ssh/ssh_host_*_key"))):
            return True
        paths = [root / "etc/ssh/sshd_config", *directory.iterdir()]
        return any(os.lstat(path).st_mtime != system.build_time(root) for path in paths)
    except FileNotFoundError:  # The owner has deleted a file, unless the image has no sshd.
        return (root / "usr/lib/strake/sshd_config").exists()
    except OSError:
        return True


def collect(root: Path) -> Iterator[Problem]:
    """Yield a problem if sshd rejects its settings."""
    if _is_alias_masked(root) and systemctl.is_active("ssh.socket"):
        hint = "to turn it off: sudo systemctl mask --now ssh.socket ssh.service"
        yield Problem("ssh-settings", "only an alias is masked, so SSH is still on", hint)
    done = proc.run(_TEST, check=False, timeout=2 * system.TIMEOUT_S)
    if not done.returncode:
        yield from _key_problems(done.text)
        return
    place = _place_of_error(done.stderr.decode(errors="replace"))
    message = f"sshd rejects its settings{place}, so nobody can log in with SSH once it restarts"
    yield Problem("ssh-settings", message, "correct them, and test: sudo sshd -G", "critical")


def _key_problems(settings: str) -> Iterator[Problem]:
    revocation_lists = re.findall(r"(?mi)^revokedkeys (/.*)", settings)
    if not all(map(os.path.isfile, revocation_lists)):
        message = "the file of RevokedKeys does not exist, so sshd refuses every key"
        yield Problem("ssh-settings", message, "create it; it may be empty", "critical")
    keys = [key for key in re.findall(r"(?mi)^hostkey (.*)", settings) if os.path.exists(key)]
    has_agent = "\nhostkeyagent /" in settings.lower()
    if keys and not has_agent and all(map(_is_unusable, keys)):
        message = "sshd has no usable host key, so nobody can log in with SSH once it restarts"
        yield Problem("ssh-settings", message, "see why: sudo sshd -t", "critical")


def _place_of_error(output: str) -> str:
    """Return " in line N of FILE" for the first error in sshd's output, skipping mere warnings."""
    for line in output.splitlines():
        if match := re.match(r"(/\S+?):? line (\d+): (?!Deprecated|Unsupported option)", line):
            file, number = match.groups()
            return f" in line {number} of {file}"
    return ""


def _is_unusable(key: Path | str) -> bool:
    """Return whether a host key is empty, or is root's and open to others, which sshd refuses."""
    status = os.stat(key)
    is_open_to_others = bool(status.st_mode & 0o077)
    return status.st_size == 0 or (status.st_uid == 0 and is_open_to_others)


def _is_alias_masked(root: Path) -> bool:
    """Return whether units named `sshd` are masked, but none of the real ones, named `ssh`."""
    units = root / "etc/systemd/system"
    # A masked service or socket is a link to /dev/null.
    masked = {path.stem for path in units.glob("ssh*.s*") if path.is_char_device()}
    return masked == {"sshd"}
