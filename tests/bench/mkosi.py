"""Build an image with Debian 13's mkosi: the metal flavor's packages, a verity root and a UKI.

The benchmarks `first_boot` and `edit_loop` compare our build times with those of this build.

mkosi runs in a sandbox with the host's network. The sandbox's root is a *tools tree*, a directory
with the unpacked Debian packages of `LOCK`. mkosi gets apt sources that name only the configured
Debian mirror, because its default sources would also contact two of Debian's own hosts.
"""

import os
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import run
from tools.debian import commands, lock, mirrors, package_list, settings, toolstree
from tools.debian.transport import Transport
from tools.sandbox import Bind, Network, Sandbox
from tools.workspace import store_dir

LOCK = "3rdparty/debian/mkosi.lock"
UNIT = "mkosi.extra/usr/lib/systemd/system/example.service"

_BOOT_PACKAGES = ("systemd-boot", "systemd-boot-efi")
"""mkosi needs the boot loader inside the image. Our build takes it from its build tools."""
_AS_ORDINARY_USER = ("unshare", "--map-user=1000", "--map-group=1000")
"""As root, mkosi gives files to other users, who do not exist in its user namespace."""
_CONFIG = """\
[Distribution]
Distribution=debian
Release=trixie

[Output]
Format=disk
Output=disk
OutputDirectory=out

[Build]
Incremental=yes
CacheDirectory=cache
PackageCacheDirectory=packages
WorkspaceDirectory=workspace
BuildSources=

[Content]
Bootable=yes
Bootloader=systemd-boot
UnifiedKernelImages=yes
KernelCommandLine=console=ttyS0 quiet systemd.volatile=overlay
KernelModulesInitrdInclude=default
KernelModulesInitrdExclude=.*
Hostname=mkosi
Locale=C.UTF-8
Timezone=UTC
RootPassword=hashed:!
WithDocs=no
Packages={packages}
"""
_PARTITIONS = {
    "00-esp": "Type=esp\nFormat=vfat\nCopyFiles=/boot:/\nCopyFiles=/efi:/\nSizeMinBytes=1G",
    "10-root": "Type=root\nFormat=erofs\nCompression=lz4hc\nCompressionLevel=6\nCopyFiles=/\n"
    "Verity=data\nVerityMatchKey=root\nMinimize=best",
    "11-verity": "Type=root-verity\nVerity=hash\nVerityMatchKey=root\nSizeMinBytes=64M",
}


@dataclass(frozen=True, slots=True)
class MkosiProject:
    """A directory with mkosi's settings, caches and output."""

    root: Path
    directory: Path

    @property
    def output(self) -> Path:
        """The directory with disk.raw."""
        return self.directory / "out"

    def create(self) -> None:
        """Write the settings. Raises MirrorError if no Debian mirror is known."""
        listed = package_list.load(commands.package_list_path(self.root))
        sets = (chosen for chosen in listed.sets if chosen.name in ("image", "metal"))
        packages = sorted({*_BOOT_PACKAGES, *(name for chosen in sets for name in chosen.packages)})
        files = {
            "mkosi.conf": _CONFIG.format(packages=",".join(packages)),
            "mkosi.sandbox/etc/apt/sources.list.d/mkosi.sources": _apt_sources(listed),
            # Debian enables every installed daemon, and some would delay the login for minutes.
            "mkosi.extra/usr/lib/systemd/system-preset/00-none.preset": "disable *\n",
            UNIT: "[Service]\nExecStart=/usr/bin/true\n",
        }
        for name, text in _PARTITIONS.items():
            files[f"mkosi.repart/{name}.conf"] = f"[Partition]\n{text}\n"
        for path, text in files.items():
            (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / path).write_text(text)

    def build(self, log: Callable[[str], None]) -> None:
        """Build the image, after installing mkosi if needed. Raises ProgramError."""
        packages = lock.load(self.root / LOCK).subset("mkosi")
        proxies = settings.network(store_dir(), os.environ).proxies or {}
        scratch = self.directory.with_name("tmp")
        scratch.mkdir(exist_ok=True)
        sandbox = Sandbox(
            root=toolstree.materialise(packages, store_dir()),
            binds=(
                Bind(self.directory, "/build", writable=True),
                Bind(scratch, "/var/tmp", writable=True),
            ),
            env=tuple((f"{scheme}_proxy", url) for scheme, url in proxies.items()),
            network=Network.HOST,
            devices=("/dev/tty",),
        )
        # The command's last word is the sandbox's configuration. It is given to `mkosi_launcher`,
        # because the usual launcher drops capabilities that mkosi needs.
        *_, config = sandbox.command([*_AS_ORDINARY_USER, "mkosi", "--force", "build"])
        launcher = [sys.executable, "-m", "tests.bench.mkosi_launcher", config]
        run(launcher, cwd=self.root, on_line=lambda line: log(f"mkosi: {line}"))


def _apt_sources(listed: package_list.PackageList) -> str:
    transport = Transport(settings.network(store_dir(), os.environ))
    mirror = commands.index_mirror(mirrors.choose_debian(store_dir()), transport, listed.suites[0])
    return "\n".join(
        f"Types: deb\nURIs: {mirror.archive_url(suite.archive)}\nSuites: {suite.name}\n"
        f"Components: {' '.join(suite.components)}\n"
        "Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg\n"
        for suite in listed.suites
    )
