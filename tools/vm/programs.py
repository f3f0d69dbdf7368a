"""Locate and run QEMU and related programs from the locked tools tree.

QEMU, its firmware, qemu-img, ssh and zstd come from the locked package set `vm`, not from the host.
They run in place, using the tree's dynamic loader and libraries. They are not sandboxed, because
they need /dev/kvm, the terminal and the loopback interface. They need no privileges.
"""

__lazy_modules__ = ["tools.vm.tree"]

import errno
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import Completed, ProgramFailed, run
from services.lib.release.architectures import Architecture
from tools.vm.errors import ToolFailed, VmError
from tools.vm.tree import materialised

TREE_VARIABLE = "STRAKE_VM_TREE"
"""The environment variable that overrides the tools tree. `/` selects the host's programs."""

_LOADER = "usr/lib64/ld-linux-x86-64.so.2"
_LIBRARIES = "usr/lib/x86_64-linux-gnu"
_BIN_DIRS = ("usr/bin", "usr/sbin", "bin", "sbin", "usr/lib/qemu", "usr/libexec")


@dataclass(frozen=True, slots=True)
class Programs:
    """The programs and data files under a root directory."""

    root: Path

    @property
    def is_host(self) -> bool:
        """Whether these are the host's own programs."""
        return self.root == Path("/")

    @property
    def env(self) -> Mapping[str, str]:
        """The environment variables that the programs need to find their modules in the tree."""
        if self.is_host:
            return {}
        libraries = self.root / _LIBRARIES
        return {
            "QEMU_MODULE_DIR": str(libraries / "qemu"),
            "GCONV_PATH": str(libraries / "gconv"),
        }

    def for_guest(self, architecture: Architecture) -> Programs:
        """Return these programs if their QEMU has the architecture, or else the locked ones for it.

        Raises:
            DebianError: a package cannot be downloaded.
        """
        if self.is_host or (self.root / f"usr/bin/qemu-system-{architecture.kernel}").is_file():
            return self
        return Programs(materialised(architecture))

    def argv(self, name: str, *arguments: str | os.PathLike[str]) -> tuple[str, ...]:
        """Return the command line that runs the program `name`.

        Raises:
            ToolFailed: the tree has no such program.
        """
        program = next(
            (path for place in _BIN_DIRS if (path := self.root / place / name).is_file()),
            None,
        )
        if program is None:
            raise ToolFailed(
                f"no program {name} in {self.root}",
                "add its package to the set `vm` in os/packages/packages.toml",
            )
        return (
            *self._loader(name),
            str(program),
            *(os.fspath(word) for word in arguments),
        )

    def run(self, name: str, *arguments: str | os.PathLike[str]) -> Completed:
        """Run a program that writes a file, such as qemu-img or zstd.

        Raises:
            ToolFailed: the program failed. The message has its last line of output.
        """
        try:
            return run(self.argv(name, *arguments), env=self.env)
        except ProgramFailed as failure:
            lines = [line.strip() for line in failure.tail.splitlines() if line.strip()]
            full = os.strerror(errno.ENOSPC) in failure.tail
            raise ToolFailed(
                f"{name}: {lines[-1] if lines else 'failed without any output'}",
                "free some disk space, then run the command again" if full else failure.advice,
                command="" if full else failure.command,
            ) from failure

    def file(self, *candidates: str) -> Path:
        """Return the first of the data files that exists. The paths are relative to the root.

        Raises:
            ToolFailed: none of the files exists.
        """
        for candidate in candidates:
            path = self.root / candidate
            if path.is_file():
                return path
        raise ToolFailed(
            f"no {' or '.join(candidates)} in {self.root}",
            "add its package to the set `vm` in os/packages/packages.toml",
        )

    @property
    def data_dirs(self) -> tuple[Path, ...]:
        """The directories in which QEMU should search for ROMs."""
        names = ("usr/share/qemu", "usr/share/seabios", "usr/lib/ipxe/qemu")
        return () if self.is_host else tuple(self.root / name for name in names)

    def _loader(self, name: str) -> tuple[str, ...]:
        if self.is_host:
            return ()
        loader = self.root / _LOADER
        if not loader.is_file():
            raise ToolFailed(f"no dynamic loader {_LOADER} in {self.root}")
        libraries = self.root / _LIBRARIES
        path = ":".join(str(libraries / part) for part in ("", "pulseaudio", "swtpm", "systemd"))
        return (str(loader), "--inhibit-cache", "--library-path", path, "--argv0", name)


def locate(env: Mapping[str, str] = os.environ) -> Programs:
    """Return the programs of the package set `vm`, downloading and unpacking them if needed.

    Raises:
        VmError: `STRAKE_VM_TREE` is not a directory.
        DebianError: a package cannot be downloaded.
    """
    named = env.get(TREE_VARIABLE, "")
    if named:
        if not Path(named).is_dir():
            raise VmError(f"{TREE_VARIABLE} is {named}, which is not a directory")
        return Programs(Path(named))
    return Programs(materialised())
