"""Assemble the two Python packages: `strake`, and `strake-programs` with upstream command names."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from release.contents.wheel import metadata
from release.contents.wheel.archive import Wheel, pack
from release.contents.wheel.errors import WheelError
from release.contents.wheel.modules import Closure, Tree, closure
from release.contents.wheel.names import installed_name, renamed
from release.contents.wheel.tree import FILE, sdist
from services.lib.release.version import load_version
from services.lib.runtime.compiled import INDEX, library_file
from services.programs import PROGRAMS

VERSION = "release/version.toml"
COMMAND = "cli.installed"

PACKAGES = (
    COMMAND,
    "services.cluster.ctl",
    "services.etcd.client",
    "services.etcd.ctl",
    "services.etcd.server",
    "services.etcd.utl",
    "services.fleet.ctl",
    "services.lib.buildkit",
    "services.update_server.store.migrations",
    *(program.module for program in PROGRAMS.values()),
)
"""These packages are included in full, because they import submodules by computed names."""

DATA = ("services/fleet/api/static", "services/update_server/web/static")
"""The directories with data files that the programs read from their packages."""

_GLIBC = 17
PLATFORM = f"manylinux_2_{_GLIBC}_x86_64"

_NATIVE = "strake/_services/etcd/native"
"""The directory from which `services.etcd.entry_point` loads the compiled modules."""

_EXTRA_MODULES = {"strake/__init__.py": "front.py", "strake/_pool.py": "pool.py"}
"""Modules that exist only in the installed package, and their source files in this directory."""


@dataclass(frozen=True, slots=True)
class Package:
    """The contents of a package: the files for site-packages and the `.dist-info` metadata."""

    name: str
    version: str
    files: Mapping[str, bytes]
    dist_info: Mapping[str, str]

    def pure(self) -> Wheel:
        """Build the pure Python wheel, which runs on any platform."""
        return pack(self.name, self.version, "py3-none-any", self.files, self.dist_info)

    def native(self, directories: Mapping[str, Path]) -> Wheel:
        """Build the x86-64 wheel that includes compiled modules.

        `directories` maps each CPython version to the output directory of `tools.native.build`.

        Raises:
            WheelError: the modules need a newer glibc than the wheel's platform tag allows.
        """
        compiled = {
            f"{_NATIVE}/{name}": (directory / name).read_bytes()
            for python, directory in directories.items()
            for name in (INDEX, library_file(python))
        }
        libc = max(map(int, re.findall(rb"GLIBC_2\.(\d+)", b"".join(compiled.values()))))
        if libc > _GLIBC:
            raise WheelError(
                f"the compiled modules need glibc 2.{libc}, but the wheel is tagged for 2.{_GLIBC}",
                "raise the glibc version in release/contents/wheel/contents.py and "
                "release/artifacts.toml",
            )
        pythons = ".".join(f"cp{python.replace('.', '')}" for python in sorted(directories))
        tag = f"{pythons}-{pythons}-{PLATFORM}"
        return pack(self.name, self.version, tag, {**self.files, **compiled}, self.dist_info)


def source_distribution(root: Path, package: Package) -> Wheel:
    """Build the source distribution, from which pip builds the same package."""
    name = f"{package.name}-{package.version}"
    return Wheel(f"{name}.tar.gz", sdist(root, name, package.dist_info["METADATA"]))


def strake(root: Path, generated: Path, archive: bytes) -> Package:
    """Assemble the `strake` package: the services, the etcd client, the CLI and the source tree.

    Args:
        generated: the directory with the modules generated from the `.proto` files.
        archive: the source tree as a tar archive from `release.contents.wheel.tree`.

    Raises:
        WheelError: the sources cannot be packaged.
        VersionError: the version file is invalid.
    """
    tree = Tree(root, generated)
    found = closure(tree, PACKAGES)
    requires = metadata.requirements(root, found.third_party)
    summary = "etcd, a client for it, the update server, fleetctl, gear, rkt and locksmithctl"
    version = str(load_version(root / VERSION))
    dist_info = metadata.files(root, "strake", version, summary, requires, {"strake": COMMAND})
    files = {**_installed(tree, found), f"strake/{FILE}": archive}
    return Package("strake", version, files, dist_info)


def programs(root: Path) -> Package:
    """Assemble `strake-programs`, which only adds commands with the upstream names."""
    version = str(load_version(root / VERSION))
    summary = f"{', '.join(sorted(PROGRAMS))} as standalone commands"
    commands = {name: program.module for name, program in PROGRAMS.items()}
    requires = (f"strake>={version}",)  # An exact pin would make pipx refuse upgrades.
    dist_info = metadata.files(root, "strake-programs", version, summary, requires, commands)
    return Package("strake_programs", version, {}, dist_info)


def _installed(tree: Tree, found: Closure) -> dict[str, bytes]:
    """Return the files to install, by path relative to site-packages."""
    files = {
        path_in_wheel: (Path(__file__).parent / name).read_bytes()
        for path_in_wheel, name in _EXTRA_MODULES.items()
    }
    files["strake/py.typed"] = b""
    for module, path in found.modules.items():
        path_in_wheel = installed_name(module).replace(".", "/")
        path_in_wheel += "/__init__.py" if path.name == "__init__.py" else ".py"
        text = renamed(path.read_text("utf-8"), lambda name: bool(tree.file(name)), str(path))
        files[path_in_wheel] = text.encode()
    for directory in DATA:
        target = installed_name(directory.replace("/", ".")).replace(".", "/")
        for path in sorted((tree.root / directory).glob("[!.]*")):
            files[f"{target}/{path.name}"] = path.read_bytes()
    return files
