"""A machine with extensions for tests: a signed repository, an A/B disk and a simulated systemd."""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any
from uuid import UUID

from release.manifest import Kind, Manifest, Policy, Release, describe_file
from release.repository import add
from release.testkit import NOW, make_repository, pinned_root
from services.lib import trust
from services.lib.disk import gpt, verity
from services.lib.release.version import Version, parse_version
from services.lib.trust.file_names import MANIFEST
from services.update.extensions import boot, manage, mounting
from services.update.extensions.follow import SELECT_UNIT
from services.update.extensions.host import RUN, SYSEXT, ExtensionHost
from services.update.extensions.matching import mismatch
from services.update.extensions.mounting import ReleaseFile
from services.update.extensions.store import ExtensionStore
from services.update.install import attempt
from services.update.install.preview import Preview
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine import status
from services.update.repository import sources
from services.update.settings import Settings
from services.update.testkit import SmallMachine, SmallRelease, small_release

ONE, TWO, THREE = map(parse_version, ("324.0.0", "325.0.0", "326.0.0"))
BLOCKS = 200
_START = 16 * verity.BLOCK
_USR = UUID("8484680c-9521-48c6-9c11-b0720656f69e")


def disk_image(scratch: Path, data: bytes) -> bytes:
    """Return a disk image with a data partition and its hash tree."""
    (scratch / "data").write_bytes(data)
    info, tree = verity.tree(scratch / "data", b"salt", UUID(int=1))
    tree_start = _START + len(data)
    end = tree_start + len(tree)
    partitions = tuple(
        gpt.Partition(_USR, uuid, first // gpt.SECTOR, last // gpt.SECTOR - 1, "")
        for uuid, first, last in (
            (info.partition_uuid, _START, tree_start),
            (info.tree_uuid, tree_start, end),
        )
    )
    head, tail = gpt.encode(gpt.Table(UUID(int=2), (end + _START) // gpt.SECTOR, partitions))
    return head.ljust(_START, b"\0") + data + tree + tail.rjust(_START, b"\0")


def build(scratch: Path, name: str, version: Version, *, any_name: bool = True) -> bytes:
    """Return a release's build of an extension. Its first block stands for its release file."""
    release = ReleaseFile(name, {"ID": "acme", "SYSEXT_LEVEL": str(version.build)}, any_name)
    first = json.dumps([asdict(release), str(version)]).encode().ljust(verity.BLOCK)
    return disk_image(scratch, first + random.Random(name).randbytes(BLOCKS * verity.BLOCK))


def read_image(_host: ExtensionHost, image: Path, *_: object) -> ReleaseFile:
    """Stand in for `mounting.read_image`, for images from `build`."""
    try:
        return ReleaseFile(**_header(image)[0])
    except ValueError as error:
        raise OSError("wrong file system type") from error


def _header(image: Path) -> tuple[dict[str, Any], str]:
    fields, version = json.loads(image.read_bytes()[_START : _START + verity.BLOCK])
    return fields, version


class World:
    """A machine that runs the first of the published releases.

    Attributes:
        loaded: the file that systemd has merged, by the name in its release file.
        unaware: releases that do not select extensions, and whose agent ignores them.
        calls: the programs that were run.
    """

    KERNEL = "strake.efi"

    def __init__(self, directory: Path, published: Mapping[Version, tuple[str, ...]]) -> None:
        self.directory = directory
        self.repository = make_repository(directory)
        self.fetcher: trust.DirectoryFetcher = trust.DirectoryFetcher(
            self.repository.store.directory
        )
        self.host = ExtensionHost(directory / "host", self._run, partial(self._run, "systemctl"))
        self.store = ExtensionStore(self.host)
        self.loaded: dict[str, Path] = {}
        self.unaware: set[Version] = set()
        self.calls: list[str] = []
        self.state = status.State()
        self.settings = Settings()
        releases = [self._publish(version, names) for version, names in published.items()]
        self.disk = SmallMachine(directory, releases[0])
        (directory / "root.json").write_bytes(pinned_root(self.repository.keys))
        self.write("/proc/self/status", "CapEff:\t000001ffffffffff\n")
        link = self.write("/etc/systemd/system/sysinit.target.wants/systemd-sysext.service", "")
        link.unlink()
        link.symlink_to("/usr/lib/systemd/system/systemd-sysext.service")
        self._boot()

    def _publish(self, version: Version, names: tuple[str, ...]) -> SmallRelease:
        release = small_release(self.directory, str(version))
        folder = self.directory / str(version)
        kernel = self.KERNEL.format(version=version)
        files = {"a.root": (Kind.SLOT, release.slot), kernel: (Kind.UKI, release.kernel)}
        for name in names:
            files[f"acme_{version}-{name}.raw"] = Kind.SYSEXT, build(self.directory, name, version)
        folder.mkdir()
        for name, (_, data) in files.items():
            (folder / name).write_bytes(data)
        artifacts = tuple(describe_file(folder / name, kind) for name, (kind, _) in files.items())
        (folder / MANIFEST).write_bytes(Manifest(version, artifacts).encode())
        add(self.repository, Release(version, folder), "alpha", Policy(), NOW)
        return release

    def make_unaware(self) -> None:
        """Make the running release one that knows nothing of the store."""
        self.unaware.add(self.host.running())
        shutil.rmtree(self.store.top)

    def write(self, path: str, content: str | bytes) -> Path:
        """Write a file of the machine."""
        file = self.host.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return file

    def own(self, path: str, fields: str) -> Path:
        """Create one of the owner's extensions as a directory."""
        top = "etc" if "confexts" in path else "usr/lib"
        self.write(f"{path}/{top}/extension-release.d/extension-release.{Path(path).name}", fields)
        return self.host.path(path)

    def build_of(self, name: str) -> Version | None:
        """Return the release whose build of an extension is loaded."""
        return parse_version(_header(self.loaded[name])[1]) if name in self.loaded else None

    @contextmanager
    def connect(self) -> Iterator[tuple[trust.Session, str]]:
        """Open a session with the repository."""
        place = self._repository()
        root = place.root.read_bytes()
        source = sources.with_demand(place.source, self.settings, place.work)
        with trust.session(place.work / "trust", root, source, NOW) as session:
            yield session, "alpha"

    def enable(self, name: str) -> manage.Change:
        """Run `strakectl extension enable`."""
        machine = self.disk.machine
        other = manage.OtherSlot(machine.previous, machine.next_boot_version is not None)
        return manage.enable(self.host, name, self.connect, lambda: other)

    def update(self, version: Version | None = None) -> Outcome:
        """Run `strakectl update`."""
        host = None if self.host.running() in self.unaware else self.host
        request = self._request(version)
        return self._staged(attempt.attempt(self.disk.machine, request, self._repository(), host))

    def preview(self, version: Version | None = None) -> Preview:
        """Run `strakectl update --dry-run`."""
        request = self._request(version)
        return attempt.preview(self.disk.machine, request, self._repository(), self.host)

    def roll_back(self) -> Outcome:
        """Run `strakectl rollback`."""
        return self._staged(attempt.roll_back(self.disk.machine, self.host))

    def reboot(self, *, healthy: bool = True) -> Version:
        """Reboot until the extensions are merged, and return the version. Nothing is downloaded."""
        self.disk.reboot()
        self._boot()
        if healthy:
            self.disk.mark_good()
        return self.host.running()

    def _request(self, version: Version | None) -> UpdateRequest:
        return UpdateRequest(self.settings, self.state, lambda *_: None, "alpha", version)

    def _repository(self) -> attempt.Repository:
        source = trust.Source.at(str(self.repository.store.directory), self.fetcher)
        return attempt.Repository(
            source, self.directory / "root.json", self.directory / "work", NOW
        )

    def _staged(self, outcome: Outcome) -> Outcome:
        if outcome.staged is not None:
            self.state = self.state.after_staging(outcome.staged, self.host.running(), "boot", NOW)
            status.save(self.state, self.host.path(str(status.STATE)))
        return outcome

    def _boot(self) -> None:
        machine = self.disk.machine
        for name in ("/run", "/sys"):
            shutil.rmtree(self.host.path(name), ignore_errors=True)
        if machine.boot_unconfirmed:
            self.write("/sys/firmware/efi/efivars/LoaderBootCountPath-4a67", "")
        version = machine.version
        self.write(
            "/usr/lib/os-release", f"ID=acme\nVERSION_ID={version}\nSYSEXT_LEVEL={version.build}"
        )
        self.write("/usr/.systemd-sysext/extensions", "")
        if version not in self.unaware:
            self._select()
        self._merge()

    def _run(self, *argv: str, check: bool = True) -> str:
        self.calls.append(" ".join(argv))
        if argv == ("systemctl", "restart", SELECT_UNIT):
            self._select()
        elif "systemd-sysext.service" in argv:
            self._merge()
        return ""

    def _select(self) -> None:
        """Do what /usr/lib/strake/select-extensions does."""
        names = boot.prepare(self.host)
        links = self.host.path("/run/extensions")
        links.mkdir(exist_ok=True)
        for link in filter(self.store.owns, links.iterdir()):
            link.unlink()
        for name in names:
            self.write(f"{RUN}/enabled/{name}", "")
            if self.store.has(self.host.running(), name):
                (links / f"{name}.raw").symlink_to(self.store.file(self.host.running(), name))

    def _merge(self) -> None:
        found: dict[str, Path] = {}
        for directory in SYSEXT.directories:
            for path in self.host.path(directory).glob("[!.]*"):
                if path.exists():
                    found.setdefault(path.name.removesuffix(".raw"), path)
        self.loaded = {}
        names = []
        with suppress(OSError):  # One damaged image fails the whole merge.
            loaded = {}
            for name, path in found.items():
                release = (
                    mounting.read_directory(path / SYSEXT.release_directory, name)
                    if path.is_dir()
                    else read_image(self.host, path)
                )
                if not mismatch(release.fields, self.host.os_release(), SYSEXT):
                    assert release.name not in loaded, "one extension is merged twice"
                    loaded[release.name] = path.resolve()
                    names.append(name)
            self.loaded = loaded
        self.write("/usr/.systemd-sysext/extensions", "\n".join(names) if self.loaded else "")
