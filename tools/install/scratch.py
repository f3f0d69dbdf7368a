"""The scratch root: a copy of the base on disk, in which dpkg runs the scripts of packages.

It uses the sandbox of a Containerfile's RUN, which has one user and no network. fakeroot pretends
that there are other users. The directory /.install has the files of os/packages/install/scratch,
and those that this module and the script `install` exchange.

Scripts see the real clock, because libfaketime deadlocks programs that use jemalloc. Only the
program `date` is replaced, by one that prints a fixed time.
"""

from __future__ import annotations

import collections
import json
import os
import re
import shutil
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib import proc
from services.lib.files import link_or_copy
from tools.containerfile import launcher
from tools.debian import deb822
from tools.debian.unpack import clean_path
from tools.elf.capability import encode_capabilities
from tools.elf.tree import CAPABILITY_XATTR
from tools.image.errors import ImageError
from tools.image.rootfs.installed import is_below
from tools.image.tree.merge import Package
from tools.image.tree.nodes import Blob, Kind, Node, content
from tools.install_lock import InstallLock
from tools.sandbox import enter

_SOURCES = Path(__file__).resolve().parents[2]
_EXCHANGE = ".install"
_DATABASE = "var/lib/dpkg"
_TIMEOUT_S = 2 * 3600
_KINDS = {"d": Kind.DIRECTORY, "f": Kind.FILE, "l": Kind.SYMLINK}
_FAILURE = re.compile(
    r"dpkg: error processing (?:package|archive) (?:\S*/)?(\S+?)(?:\.deb|:\w+)? \("
)
"""Finds the package in a line like `dpkg: error processing package acme:amd64 (--configure):`."""
_LINES_BEFORE_FAILURE = 12


@dataclass(frozen=True, slots=True)
class Emulator:
    """qemu-user for an architecture: its program, and the line that binfmt_misc registers."""

    program: bytes
    registration: str


class ScratchRoot:
    """A scratch root in the directory `work`.

    Call `write`, `register`, `trigger`, `install` and `files`, in that order.
    """

    def __init__(
        self, work: Path, epoch: int, time_zone: str = "UTC", hostname: str = "localhost"
    ) -> None:
        self._work = work
        self._root = work / "root"
        self._epoch = epoch
        self._time_zone = time_zone
        self._hostname = hostname
        self._exchange = self._root / _EXCHANGE

    def write(self, tree: Mapping[str, Node], scripts: Path) -> None:
        """Create the files of a tree, and the directory /.install with a copy of `scripts`."""
        for path, node in sorted(tree.items()):
            place = self._root / path
            if node.kind is Kind.SYMLINK:
                place.symlink_to(node.target)
                continue
            if node.kind is Kind.DIRECTORY:
                place.mkdir()
            else:
                place.write_bytes(content(tree, path))
            place.chmod(node.mode | stat.S_IRUSR | stat.S_IWUSR)
        self._exchange.mkdir()
        for source in sorted(scripts.rglob("*")):
            copy = self._exchange / source.relative_to(scripts)
            if source.is_dir():
                copy.mkdir()
            else:
                shutil.copyfile(source, copy)
                copy.chmod(0o755)

    def register(
        self, packages: Sequence[Package], controls: Mapping[str, Mapping[str, str]]
    ) -> None:
        """Write a database of dpkg that lists these packages as installed.

        Their files must be in the tree that `write` got. Their dependencies are left out of the
        database, so that dpkg does not miss the packages that the base omits.
        """
        database = self._root / _DATABASE
        stanzas = []
        for name in ("info", "updates", "alternatives", "triggers"):
            (database / name).mkdir(parents=True, exist_ok=True)
        (database / "info/format").write_text("1\n")
        for package in packages:
            fields = {
                key: value
                for key, value in controls[package.name].items()
                if not key.endswith("depends")
            }
            stanzas.append(deb822.dump({**fields, "status": "install ok installed"}))
            # dpkg's file for a package with `Multi-Arch: same` has a name such as libc6:amd64.list.
            is_multi_arch = fields.get("multi-arch") == "same"
            stem = f"{package.name}:{fields['architecture']}" if is_multi_arch else package.name
            listed = "".join(f"/{node.path}\n" for node in package.nodes)
            (database / f"info/{stem}.list").write_bytes(os.fsencode(listed))
        (database / "status").write_text("\n".join(stanzas), "utf-8")

    def trigger(self, files: Mapping[str, Node], interests: Sequence[str]) -> None:
        """Have `install` add files after the packages, and run the triggers that watch them.

        `interests` are the paths that the packages' triggers watch, such as usr/share/fonts. Only
        those that contain one of `files` are activated.
        """
        for path, node in files.items():
            place = self._exchange / "overlay" / path
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(content(files, path))
            place.chmod(node.mode)
        for folder in (self._exchange / "overlay").rglob("*/"):
            folder.chmod(0o755)  # whatever the umask is
        active = [name for name in interests if any(is_below(path, [name]) for path in files)]
        (self._exchange / "triggers").write_text("".join(f"/{name}\n" for name in active))

    def install(
        self,
        debs: Mapping[str, Path],
        *,
        batches: Sequence[Sequence[str]],
        answers: Sequence[str],
        ids: InstallLock,
        skip: Sequence[str],
        emulator: Emulator | None,
    ) -> None:
        """Install packages. Raises ImageError.

        Args:
            debs: the files by package name.
            batches: the names in the order in which dpkg unpacks them. See `choice.batches`.
            answers: the lines for debconf-set-selections(1).
            ids: the locked UIDs and GIDs. If a script creates a system account with adduser, the
                account gets its locked ID. System accounts are those with an ID below 1000.
            skip: the programs that are replaced by one that does nothing, while dpkg runs.
            emulator: runs the packages' programs, if they are for another architecture.
        """
        (self._exchange / "debs").mkdir()
        for name, path in debs.items():
            link_or_copy(path, self._exchange / f"debs/{name}.deb")
        # The lines of each file in /.install. The mock of setcap appends to `capabilities`.
        lists = {
            "order": [" ".join(f"/{_EXCHANGE}/debs/{x}.deb" for x in batch) for batch in batches],
            "answers": answers,
            "names": list(debs),
            "skip": skip,
            "uids": [f"{name}:{uid}" for name, uid in ids.users.items() if uid < 1000],
            "gids": [f"{name}:{gid}" for name, gid in ids.groups.items() if gid < 1000],
            "adduser.conf": [f"UID_POOL=/{_EXCHANGE}/uids", f"GID_POOL=/{_EXCHANGE}/gids"],
            "capabilities": [],
        }
        for name, lines in lists.items():
            (self._exchange / name).write_text("".join(f"{line}\n" for line in lines))
        self._run(self._config(emulator))

    def files(self) -> dict[str, Node]:
        """Return the tree after the installation. A file's origin is its package, if it has one."""
        origins = dict(self._listed())
        tree = {}
        # The script `install` has listed all files with find(1), while it ran under fakeroot. Only
        # there are the owners and modes visible that the packages have set.
        for row in os.fsdecode((self._exchange / "files").read_bytes()).split("\0")[:-1]:
            letter, mode, uid, gid, path = row.split(" ", 4)
            if letter not in _KINDS:
                continue  # Sockets, FIFOs and devices are made by the programs that use them.
            node = Node(
                path, _KINDS[letter], int(mode, 8), int(uid), int(gid), origins.get(path, "")
            )
            place = self._root / path
            if node.kind is Kind.SYMLINK:
                node = replace(node, target=os.readlink(place))
            elif node.kind is Kind.FILE:
                place.chmod(0o600)  # A package may have made it unreadable. `node` has its mode.
                node = replace(node, blob=Blob.of_file(place))
            tree[path] = node
        self._apply_capabilities(tree)
        return tree

    def _apply_capabilities(self, tree: dict[str, Node]) -> None:
        # The sandbox cannot set capabilities, so a mock of setcap has recorded each call as a path
        # and an argument. The argument `-r` removes the capabilities.
        for line in (self._exchange / "capabilities").read_text().splitlines():
            path, _, text = line.removeprefix("/").partition("\t")
            if path in tree:
                xattrs = () if text == "-r" else ((CAPABILITY_XATTR, encode_capabilities(text)),)
                tree[path] = replace(tree[path], xattrs=xattrs)

    def _listed(self) -> Iterator[tuple[str, str]]:
        """Yield each path that dpkg's database lists, with its package."""
        for listing in sorted((self._root / _DATABASE / "info").glob("*.list")):
            package = listing.stem.partition(":")[0]
            for path in os.fsdecode(listing.read_bytes()).splitlines():
                yield clean_path(path.lstrip("/") or ".", package), package

    def _config(self, emulator: Emulator | None) -> dict[str, object]:
        """Return the settings for `tools.containerfile.launcher`, which sets up the sandbox."""
        config: dict[str, object] = {
            "argv": ["/usr/bin/fakeroot-sysv", f"/{_EXCHANGE}/install"],
            "root": str(self._root),
            "staging": str(self._work),
            "owners": str(self._work / "owners.json"),
            "binds": [],
            "cwd": "/",
            "uid": 0,
            "gid": 0,
            "env": {
                "PATH": f"/{_EXCHANGE}/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                "HOME": "/root",
                "LC_ALL": "C.UTF-8",
                "TZ": self._time_zone,
                "DEBIAN_FRONTEND": "noninteractive",
                "DEBCONF_NONINTERACTIVE_SEEN": "true",
                "FAKEROOTDONTTRYCHOWN": "1",
                "INSTALL_HOSTNAME": self._hostname,
                "PERL_HASH_SEED": "0",
                "PYTHONDONTWRITEBYTECODE": "1",
                "PYTHONHASHSEED": "0",
                "SOURCE_DATE_EPOCH": str(self._epoch),
                "SYSTEMD_OFFLINE": "1",
            },
        }
        if emulator:
            (self._exchange / "qemu").write_bytes(emulator.program)
            (self._exchange / "qemu").chmod(0o755)
            # The last two fields of the line are the emulator's path and the flags. Replace the
            # path.
            *match, _, flags = emulator.registration.strip().split(":")
            config["binfmt"] = ":".join((*match, f"/{_EXCHANGE}/qemu", flags))
        return config

    def _run(self, config: Mapping[str, object]) -> None:
        """Run the script `install` in the sandbox, and raise ImageError if it fails.

        The error quotes dpkg's first failure: the last lines of output of the package that failed,
        the line `dpkg: error processing ...`, and the indented line after it, which has the reason.
        If dpkg has reported no failure, the error quotes the last lines of output.
        """
        recent: collections.deque[str] = collections.deque(maxlen=_LINES_BEFORE_FAILURE)
        failure: list[str] = []

        def on_line(line: str) -> None:
            if failure and failure[-1].startswith("dpkg: error") and line.startswith(" "):
                failure.append(line)
            if line.startswith(("Setting up ", "Preparing to unpack ")):
                recent.clear()
            recent.append(line)
            if not failure and _FAILURE.match(line):
                failure.extend(recent)

        (self._work / "config.json").write_text(json.dumps(config))
        argv = [sys.executable, "-s", "-B", "-m", launcher.MODULE, str(self._work / "config.json")]
        done = proc.run(
            argv,
            env={"PYTHONPATH": str(_SOURCES)},
            on_line=on_line,
            timeout=_TIMEOUT_S,
            check=False,
        )
        if done.returncode == 0:
            return
        lines = "".join(f"\n  {line.removeprefix('sandbox: ')}" for line in failure or recent)
        if done.returncode == enter.FAILED:
            hint = "this needs user namespaces, and for arm64 also Linux 6.7 or later"
            raise ImageError(f"dpkg cannot be started:{lines}", hint, command="./strake doctor")
        package = next((found[1] for found in map(_FAILURE.match, failure) if found), "a package")
        raise ImageError(
            f"dpkg cannot install {package}:{lines}",
            "scripts run without a network, hardware or systemd; do such work in a unit",
        )
