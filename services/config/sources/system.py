"""Access to the kernel's view of the machine: files, DMI fields, drives and network interfaces.

Nothing here waits for udev. Labels are read directly from the block devices, which the kernel has
found before it starts init.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import re
import socket
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property

from services.config.sources import vmware_rpc, volume_labels
from services.config.sources.metadata import LIMIT, SourceError

_DMI = "/sys/class/dmi/id"
_BLOCKS = "/sys/class/block"
_NET = "/sys/class/net"
_VIRTUAL_DEVICES = ("loop", "ram", "zram", "dm-", "md", "nbd")
_SHARED = {
    "virtiofs": ("/sys/fs/virtiofs", "tag"),
    "9p": ("/sys/bus/virtio/drivers/9pnet_virtio", "mount_tag"),
}
"""Filesystem types for host-shared directories, with the sysfs location of their tags."""
_MOUNT_POINT = "/run/strake/config/private/drive"
_READ_ONLY = 0xF  # MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC
_DETACH = 2  # MNT_DETACH
_GET_ADDRESS = 0x8915  # SIOCGIFADDR
_IFREQ_BYTES = 40
_IFREQ_ADDRESS = slice(20, 24)
"""The size of the kernel's `struct ifreq`, and the place of the IPv4 address in it."""
_ROUTE_INTERFACE = 0
_ROUTE_DESTINATION = 1
_ROUTE_METRIC = 6
_ROUTE_MASK = 7
"""Columns of /proc/net/route."""
_PRIVATE = re.compile(
    r"(10|127|172\.(1[6-9]|2\d|3[01])|192\.168|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\."
)
"""The start of a private (RFC 1918), loopback or carrier-grade NAT (100.64.0.0/10) address."""
_MAX_LISTINGS = 10
_LINK_LOCAL = "169.254."
_NAT_SUBNET = "10.0.2."
"""The NAT subnet of VirtualBox and QEMU. Its addresses are used only if there is no other."""
_OPTIONS = {"9p": b"trans=virtio,version=9p2000.L"}


@dataclass(frozen=True, slots=True)
class Drive:
    """A filesystem that may hold a config. `kind` is the filesystem type for mount(2)."""

    device: str
    kind: str
    label: str = ""

    @property
    def is_disc(self) -> bool:
        """Whether the device is an optical drive."""
        return self.device.startswith("/dev/sr")


Files = Callable[[str], bytes | None]
"""Reads a file by name, and returns None if it does not exist."""
Mounted = Callable[[Drive], AbstractContextManager[str]]
"""Mounts a drive for the duration of a `with` block, and yields the mount point."""


@contextmanager
def mounted(drive: Drive) -> Iterator[str]:
    """Mount a drive with ro, nosuid, nodev and noexec, and yield the mount point.

    Raises:
        OSError: the mount failed.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    # The drive's own permissions replace those of the mount point, so its parent keeps others out.
    os.makedirs(os.path.dirname(_MOUNT_POINT), mode=0o700, exist_ok=True)
    os.makedirs(_MOUNT_POINT, exist_ok=True)
    mount_point = _MOUNT_POINT.encode()
    options = _OPTIONS.get(drive.kind)
    if libc.mount(drive.device.encode(), mount_point, drive.kind.encode(), _READ_ONLY, options):
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error), drive.device)
    try:
        yield _MOUNT_POINT
    finally:
        libc.umount2(mount_point, _DETACH)


class System:
    """The running machine, or a fake machine under `root` in tests."""

    def __init__(self, root: str = "", mounted: Mounted = mounted) -> None:
        self._root = root
        self.mounted = mounted

    def read(self, path: str) -> bytes | None:
        """Read a file, or return None if it is unreadable.

        Raises SourceError if it is too large.
        """
        return _read(self._root + path)

    def value(self, path: str) -> str:
        """Return the stripped text of a sysfs or procfs file, or "" if it does not exist."""
        return (self.read(path) or b"").decode("utf-8", "replace").strip("\0 \n")

    def dmi(self, field: str) -> str:
        """Return a DMI field, such as `sys_vendor` or `product_name`."""
        return self.value(f"{_DMI}/{field}")

    def listdir(self, directory: str) -> list[str]:
        """Return the sorted entries of a directory, or an empty list if it does not exist."""
        try:
            return sorted(os.listdir(self._root + directory))
        except OSError:
            return []

    @property
    def arguments(self) -> dict[str, str]:
        """The kernel arguments. If an argument is repeated, the last value wins."""
        words = (word.partition("=") for word in self.value("/proc/cmdline").split())
        return {name.replace("_", "-"): value for name, _, value in words}

    def guestinfo(self) -> Callable[[str], str] | None:
        """Return a lookup function for VMware's guestinfo, or None if it is unavailable."""
        port = vmware_rpc.port()
        return vmware_rpc.variables(port) if port else None

    def set_guestinfo(self, name: str, value: str) -> None:
        """Set a variable of VMware's guestinfo. Raises SourceError."""
        port = vmware_rpc.port()
        if port is None:
            raise SourceError("VMware's guest interface is not available")
        vmware_rpc.set_variable(port, name, value)

    def is_masked(self, unit: str) -> bool:
        """Return whether the owner has masked a systemd unit."""
        path = f"{self._root}/etc/systemd/system/{unit}"
        return os.path.islink(path) and os.readlink(path) == os.devnull

    @cached_property
    def drives(self) -> tuple[Drive, ...]:
        """All ISO 9660, UDF and FAT filesystems, and all host-shared directories."""
        return (*self._blocks(), *self._shared())

    def drive(self, label: str) -> Drive | None:
        """Return the drive whose lowercased label is `label`, or None."""
        return next((drive for drive in self.drives if drive.label.lower() == label), None)

    @contextmanager
    def opened(self, drive: Drive) -> Iterator[Files]:
        """Mount a drive and yield a reader for its files. Raises SourceError if that fails."""
        try:
            with self.mounted(drive) as mount_point:
                yield lambda name: _read(f"{mount_point}/{name.strip('/')}")
        except OSError as error:
            raise SourceError(f"{drive.device} cannot be read: {error.strerror}") from error

    @property
    def interfaces(self) -> list[str]:
        """The names of the physical network interfaces, sorted by ifindex."""
        names = [name for name in self.listdir(_NET) if self.listdir(f"{_NET}/{name}/device")]
        return sorted(names, key=lambda name: int(self.value(f"{_NET}/{name}/ifindex") or 0))

    @property
    def interface_indexes(self) -> list[int]:
        """The ifindex of each of `interfaces`."""
        return [int(self.value(f"{_NET}/{name}/ifindex") or 0) for name in self.interfaces]

    @property
    def macs(self) -> list[str]:
        """The MAC addresses of `interfaces`, in the same order.

        An accelerated interface of Azure is left out: it has the address of its synthetic one.
        """
        return list(dict.fromkeys(map(self._mac, self.interfaces)))

    @property
    def renamed_macs(self) -> tuple[str, ...]:
        """Like `macs`, but empty if the interfaces are known to keep names such as eth0."""
        # An interface that udev has processed, and that is still called ethN, keeps that name.
        keeps_names = self.arguments.get("net.ifnames") == "0" or any(
            name.startswith("eth") and self.read(f"/run/udev/data/n{index}") is not None
            for name in self.interfaces
            if (index := self.value(f"{_NET}/{name}/ifindex"))
        )
        if keeps_names:
            return ()
        for _ in range(_MAX_LISTINGS):  # udev may be renaming an interface at this moment
            names = self.listdir(_NET)
            macs = self.macs
            if all(macs) and names == self.listdir(_NET):
                return tuple(macs)
        return ()

    def default_interfaces(self) -> list[str]:
        """Return the interfaces that have an IPv4 default route, the preferred one first."""
        rows = (line.split() for line in self.value("/proc/net/route").splitlines()[1:])
        defaults = [row for row in rows if row[_ROUTE_DESTINATION] == row[_ROUTE_MASK] == "0" * 8]
        defaults.sort(key=lambda row: int(row[_ROUTE_METRIC]))
        return [row[_ROUTE_INTERFACE] for row in defaults]

    def macs_by_priority(self) -> list[str]:
        """Return `macs`, starting with those of `default_interfaces`."""
        return list(dict.fromkeys((*map(self._mac, self.default_interfaces()), *self.macs)))

    def _mac(self, name: str) -> str:
        """Return an interface's own MAC address, which a bond replaces with that of the bond."""
        return self.value(f"{_NET}/{name}/bonding_slave/perm_hwaddr") or self.value(
            f"{_NET}/{name}/address"
        )

    def addresses(self) -> dict[str, str]:
        """Return `private_ipv4` and `public_ipv4`, if an interface currently has them.

        A USB adapter without a default route may lead to the server's management controller, so it
        comes last, and never gives the public address. If there is a default route, only an
        interface that has one gives the public address.
        """
        result: dict[str, str] = {}
        routed = self.default_interfaces()
        internal = {name for name in self.interfaces if self._is_usb(name)}.difference(routed)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            internal_last = sorted(self.interfaces, key=lambda name: name in internal)
            for name in self._with_upper_links(internal_last):
                address = _ipv4_address(sock, name)
                if not address or address.startswith(_LINK_LOCAL):
                    continue
                kind = "private_ipv4" if _PRIVATE.match(address) else "public_ipv4"
                may_be_public = name not in internal and (not routed or name in routed)
                if kind == "public_ipv4" and not may_be_public:
                    continue
                if kind not in result or result[kind].startswith(_NAT_SUBNET):
                    result[kind] = address
        return result

    def _is_usb(self, name: str) -> bool:
        return self.value(f"{_NET}/{name}/device/modalias").startswith("usb:")

    def _with_upper_links(self, names: list[str]) -> Iterator[str]:
        """Yield the interfaces, and the bonds, bridges and VLANs on top of them."""
        for name in names:
            yield name
            entries = self.listdir(f"{_NET}/{name}")
            upper = [item.removeprefix("upper_") for item in entries if item.startswith("upper_")]
            yield from self._with_upper_links(upper)

    def _blocks(self) -> Iterator[Drive]:
        for name in self.listdir(_BLOCKS):
            if name.startswith(_VIRTUAL_DEVICES):
                continue
            try:
                with open(f"{self._root}/dev/{name}", "rb", buffering=0) as device:
                    found = volume_labels.read(device)
            except OSError:  # for example, an empty CD drive
                continue
            if found:
                yield Drive(f"/dev/{name}", *found)

    def _shared(self) -> Iterator[Drive]:
        for kind, (directory, file) in _SHARED.items():
            for name in self.listdir(directory):
                if tag := self.value(f"{directory}/{name}/{file}"):
                    yield Drive(tag, kind, tag)


def _ipv4_address(sock: socket.socket, interface: str) -> str:
    """Return an interface's address, or "" if it has none."""
    request = interface.encode().ljust(_IFREQ_BYTES, b"\0")
    with suppress(OSError):
        return socket.inet_ntoa(fcntl.ioctl(sock, _GET_ADDRESS, request)[_IFREQ_ADDRESS])
    return ""


def _read(path: str) -> bytes | None:
    try:
        with open(path, "rb") as file:
            data = file.read(LIMIT + 1)
    except OSError:
        return None
    if len(data) > LIMIT:
        raise SourceError(f"{path} has more than {LIMIT} bytes")
    return data
