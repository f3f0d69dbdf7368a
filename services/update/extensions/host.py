"""The files and programs through which extensions are managed on a machine."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from services.lib import proc
from services.lib.release import extension_names, running_version
from services.lib.release.version import Version, parse_version
from services.lib.systemd import systemctl
from services.lib.text import textfile
from services.update.errors import UpdateError

RUN = "/run/strake/extensions"
"""The flags of this boot, which the shell scripts in /usr/lib/strake read."""
COCKPIT, DOCKER, KUBERNETES = extension_names.STANDARD


class ExtensionError(UpdateError):
    """An extension cannot be enabled, downloaded or loaded, or it holds an update back."""


class Kind(NamedTuple):
    """A class of extension: system extensions (sysext) or configuration extensions (confext).

    `hierarchy` is the directory that they extend, and `release_directory` is where an image has its
    extension-release file. `directories` is systemd's search path, in order of precedence.
    """

    name: str
    hierarchy: str
    release_directory: str
    directories: tuple[str, ...]


SYSEXT = Kind(
    "sysext",
    "/usr",
    "usr/lib/extension-release.d",
    ("/etc/extensions", "/run/extensions", "/var/lib/extensions"),
)
CONFEXT = Kind(
    "confext",
    "/etc",
    "etc/extension-release.d",
    ("/run/confexts", "/var/lib/confexts", "/usr/local/lib/confexts"),
)
"""/usr/lib/confexts is left out, because its content comes and goes with the release."""


def _run(*argv: str, check: bool = True) -> str:
    return proc.run(argv, check=check).text.strip()


def _systemctl(*words: str, check: bool = True) -> str:
    return systemctl.run(*words, check=check).text.strip()


@dataclass(frozen=True, slots=True)
class ExtensionHost:
    """A machine whose files are below `root`.

    Attributes:
        run: runs a program and returns its output. It raises StrakeError unless `check` is false.
        systemctl: does the same for the words of a systemctl command.
    """

    root: Path = Path("/")
    run: Callable[..., str] = _run
    systemctl: Callable[..., str] = _systemctl

    def path(self, name: str) -> Path:
        """Return the location of a file of the machine."""
        return self.root / name.lstrip("/")

    def text(self, name: str) -> str:
        """Return the content of a file that a program wrote, or "" if it cannot be read."""
        try:
            return self.path(name).read_text("utf-8", "replace")
        except OSError:
            return ""

    def os_release(self) -> Mapping[str, str]:
        """Return the fields of the running release's os-release file."""
        return assignments(self.text("/etc/os-release") or self.text("/usr/lib/os-release"))

    def running(self) -> Version:
        """Return the version on the kernel command line or, in a container, in os-release."""
        return parse_version(running_version.running(self.root))

    def merged(self, kind: Kind = SYSEXT) -> frozenset[str]:
        """Return the names of the images that systemd has merged."""
        # systemd lists them in each merged directory, as in /usr/.systemd-sysext/extensions.
        marker = f".systemd-{kind.name}/{'extensions' if kind is SYSEXT else 'confexts'}"
        tops = (kind.hierarchy, "/opt") if kind is SYSEXT else (kind.hierarchy,)
        return frozenset(name for top in tops for name in self.text(f"{top}/{marker}").splitlines())

    def is_loaded(self, name: str) -> bool:
        """Return whether a system extension is merged, under its own or another file name.

        systemd lists an image by its file name. If the owner has saved the docker extension as
        engine.raw, only its file extension-release.docker in /usr shows that it is merged.
        """
        release_file = self.path(f"{SYSEXT.release_directory}/extension-release.{name}")
        return name in self.merged() or release_file.exists()

    def merges_at_boot(self, kind: Kind) -> bool:
        """Return whether the service that merges this kind of extension is enabled."""
        link = f"/etc/systemd/system/sysinit.target.wants/systemd-{kind.name}.service"
        return self.path(link).is_symlink()

    def is_boot_counted(self) -> bool:
        """Return whether the boot loader counted this boot, so that a failure rolls back."""
        variables = self.path("/sys/firmware/efi/efivars").glob("LoaderBootCountPath-*")
        return any(variables) or self.path("/run/strake/boot-count").exists()


def assignments(text: str) -> dict[str, str]:
    """Parse a file in the format of os-release(5). Invalid lines are ignored, as systemd does."""
    values = {}
    for line in textfile.normalize(text).split("\n"):
        key, found, value = line.partition("=")
        if found and not key.lstrip().startswith(("#", ";")):
            values[key.strip()] = _unquoted(value)
    return values


def _unquoted(value: str) -> str:
    """Remove the shell quoting from a value."""
    # Nearly all values are a bare word or a text in double quotes, without escapes. shlex is slow
    # enough to delay `strakectl status`, so these two forms are handled here.
    if simple := re.fullmatch(r""""([^"\\]*)"|([^\s"'\\]*)""", value):
        quoted, bare = simple.groups()
        return quoted or bare or ""
    try:
        return " ".join(shlex.split(value))
    except ValueError:
        return value.strip()
