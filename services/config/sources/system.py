"""The machine as its kernel shows it: files, firmware fields, and drives with a label.

Nothing here waits for udev: labels are read where file systems keep them, so that it works as soon
as the kernel has found the disks, which is before it starts the first program.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property

from services.config.sources import volume_labels
from services.config.sources.metadata import LIMIT, SourceError

_DMI = "/sys/class/dmi/id"
_BLOCKS = "/sys/class/block"
_NET = "/sys/class/net"
_NO_DRIVES = ("loop", "ram", "zram", "dm-", "md", "nbd")
_SHARED = {
    "virtiofs": ("/sys/fs/virtiofs", "tag"),
    "9p": ("/sys/bus/virtio/drivers/9pnet_virtio", "mount_tag"),
}
"""Directories that the host shares, and where the kernel has their names."""
_MOUNT_POINT = "/run/strake/config/drive"
_READ_ONLY = 0xF  # MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC
_DETACH = 2
_GET_ADDRESS = 0x8915  # SIOCGIFADDR
_PRIVATE = re.compile(
    r"(10|127|172\.(1[6-9]|2\d|3[01])|192\.168|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\."
)
_LINK_LOCAL = "169.254."
_BEHIND_NAT = "10.0.2."
"""Where VirtualBox and QEMU have each machine alone: it counts if there is no other address."""
_OPTIONS = {"9p": b"trans=virtio,version=9p2000.L"}


@dataclass(frozen=True, slots=True)
class Drive:
    """A file system that somebody gave the machine: `kind` is the kernel's name for its form."""

    device: str
    kind: str
    label: str = ""

    @property
    def is_disc(self) -> bool:
        """Whether it is in a CD drive."""
        return self.device.startswith("/dev/sr")


Files = Callable[[str], bytes | None]
"""Reads a file by its name; None where there is none."""
Mounted = Callable[[Drive], AbstractContextManager[str]]
"""Where the files of a drive are, for as long as they are needed."""


@contextmanager
def mounted(drive: Drive) -> Iterator[str]:
    """Mount a drive read-only, without devices and programs.

    Raises:
        OSError: the kernel does not take it.
    """
    import ctypes  # most machines have no such drive

    libc = ctypes.CDLL(None, use_errno=True)
    os.makedirs(_MOUNT_POINT, mode=0o700, exist_ok=True)
    place = _MOUNT_POINT.encode()
    options = _OPTIONS.get(drive.kind)
    if libc.mount(drive.device.encode(), place, drive.kind.encode(), _READ_ONLY, options):
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error), drive.device)
    try:
        yield _MOUNT_POINT
    finally:
        libc.umount2(place, _DETACH)


class System:
    """This machine, or what a test has below `root`."""

    def __init__(self, root: str = "", mounted: Mounted = mounted) -> None:
        self._root = root
        self.mounted = mounted

    def read(self, path: str) -> bytes | None:
        """A file; None where there is none. Raises SourceError when it is too long for settings."""
        return _read(self._root + path)

    def value(self, path: str) -> str:
        """What a file of the kernel says; "" without one."""
        return (self.read(path) or b"").decode("utf-8", "replace").strip("\0 \n")

    def dmi(self, field: str) -> str:
        """What the firmware says of the machine: `sys_vendor`, `product_name` …"""
        return self.value(f"{_DMI}/{field}")

    def names(self, directory: str) -> list[str]:
        """The names in a directory, in their order; none without one."""
        try:
            return sorted(os.listdir(self._root + directory))
        except OSError:
            return []

    @property
    def arguments(self) -> dict[str, str]:
        """The kernel's arguments; of several with one name, the last."""
        words = (word.partition("=") for word in self.value("/proc/cmdline").split())
        return {name.replace("_", "-"): value for name, _, value in words}

    def guestinfo(self) -> Callable[[str], str] | None:
        """Reads VMware's variables for a machine; None where there are none."""
        from services.config.sources import vmware_rpc  # for machines of VMware alone

        port = vmware_rpc.port()
        return vmware_rpc.variables(port) if port else None

    @cached_property
    def drives(self) -> tuple[Drive, ...]:
        """All that could hold settings: small file systems of CDs, sticks, and shared ones."""
        return (*self._blocks(), *self._shared())

    def drive(self, label: str) -> Drive | None:
        """The drive with this label, in letters of any size."""
        return next((drive for drive in self.drives if drive.label.lower() == label), None)

    @contextmanager
    def opened(self, drive: Drive) -> Iterator[Files]:
        """The files of a drive. Raises SourceError when it cannot be read."""
        try:
            with self.mounted(drive) as place:
                yield lambda name: _read(f"{place}/{name.strip('/')}")
        except OSError as error:
            raise SourceError(f"{drive.device} cannot be read: {error.strerror}") from error

    @property
    def ports(self) -> list[str]:
        """The machine's network ports, in the order in which the kernel found them."""
        names = [name for name in self.names(_NET) if self.names(f"{_NET}/{name}/device")]
        return sorted(names, key=lambda name: int(self.value(f"{_NET}/{name}/ifindex") or 0))

    @property
    def macs(self) -> list[str]:
        """The addresses of these ports."""
        return [self.value(f"{_NET}/{name}/address") for name in self.ports]

    def addresses(self) -> dict[str, str]:
        """`private_ipv4` and `public_ipv4`, as far as ports have such addresses now."""
        import fcntl
        import socket

        found: dict[str, str] = {}
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as place:
            for name in self._with_upper_links(self.ports):
                with suppress(OSError):  # it has none
                    answer = fcntl.ioctl(place, _GET_ADDRESS, name.encode().ljust(40, b"\0"))
                    address = socket.inet_ntoa(answer[20:24])
                    kind = "private_ipv4" if _PRIVATE.match(address) else "public_ipv4"
                    if address.startswith(_LINK_LOCAL):
                        continue
                    if found.get(kind, _BEHIND_NAT).startswith(_BEHIND_NAT):
                        found[kind] = address
        return found

    def _with_upper_links(self, names: list[str]) -> Iterator[str]:
        """Ports, and the bonds, bridges and VLANs on them."""
        for name in names:
            yield name
            entries = self.names(f"{_NET}/{name}")
            upper = [one.removeprefix("upper_") for one in entries if one.startswith("upper_")]
            yield from self._with_upper_links(upper)

    def _blocks(self) -> Iterator[Drive]:
        for name in self.names(_BLOCKS):
            if name.startswith(_NO_DRIVES):
                continue
            try:
                with open(f"{self._root}/dev/{name}", "rb", buffering=0) as device:
                    found = volume_labels.read(device)
            except OSError:  # a drive without a disc
                continue
            if found:
                yield Drive(f"/dev/{name}", *found)

    def _shared(self) -> Iterator[Drive]:
        for kind, (directory, file) in _SHARED.items():
            for name in self.names(directory):
                if tag := self.value(f"{directory}/{name}/{file}"):
                    yield Drive(tag, kind, tag)


def _read(path: str) -> bytes | None:
    try:
        with open(path, "rb") as file:
            data = file.read(LIMIT + 1)
    except OSError:
        return None
    if len(data) > LIMIT:
        raise SourceError(f"{path} has more than {LIMIT} bytes")
    return data
