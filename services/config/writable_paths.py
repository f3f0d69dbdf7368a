"""Where a machine can be written to: the root file system is verified, and never changes."""

from __future__ import annotations

LINKS = {
    "/home": "/var/home",
    "/opt": "/var/opt",
    "/root": "/var/roothome",
    "/srv": "/var/srv",
    "/usr/local": "/var/local",
}
"""Directories of the owner that are links of the image."""

_WRITABLE = ("/etc", "/var", "/run", "/tmp", "/media", "/mnt", *LINKS)

_CURES = {
    "/boot": "boot loader and kernels are signed, and releases bring them",
    "/dev": "devices are the kernel's",
    "/oem": "the OEM partition is read-only; use /etc",
    "/proc": "it is the kernel's; use a file in /etc/sysctl.d",
    "/sys": "it is the kernel's; use a file in /etc/tmpfiles.d",
    "/usr/lib/systemd": "it is verified and read-only; use /etc/systemd",
    "/usr/share/oem": "it is verified and read-only; use /etc",
    "/usr": "it is verified and read-only; programs go to /opt/bin",
    "/bin": "it is verified and read-only; programs go to /opt/bin",
    "/lib": "it is verified and read-only; units go to /etc/systemd/system, libraries to /opt",
    "/lib64": "it is verified and read-only; libraries go to /opt",
    "/sbin": "it is verified and read-only; programs go to /opt/bin",
}
"""The first that fits counts."""

_CURE = "the root file system is verified and read-only; use a directory below /var, /opt or /srv"

_NETWORKD = "systemd-networkd rules the network: use /etc/systemd/network/NAME.network"
_NO_PACKAGES = "there is no package manager"
_UPDATES = "updates follow /etc/coreos/update.conf"
_IDLE = {
    "/etc/NetworkManager": _NETWORKD,
    "/etc/apt": _NO_PACKAGES,
    "/etc/dnf": _NO_PACKAGES,
    "/etc/modprobe.d": "the kernel has no modules",
    "/etc/modules-load.d": "the kernel has no modules: what it can do is built in",
    "/etc/netplan": _NETWORKD,
    "/etc/network": _NETWORKD,
    "/etc/rpm-ostreed.conf": _NO_PACKAGES,
    "/etc/selinux": "there is no SELinux",
    "/etc/sysconfig/network-scripts": _NETWORKD,
    "/etc/yum.repos.d": _NO_PACKAGES,
    "/etc/zincati": _UPDATES,
}
"""Files that other systems read, and what counts here."""


def within(path: str, directory: str) -> bool:
    """Whether a cleaned path is a directory or below it."""
    return path == directory or path.startswith(directory.rstrip("/") + "/")


def obstacle(path: str) -> str:
    """Why nothing can be made at a cleaned path, and what to do instead; "" where it can."""
    if any(within(path, place) and path != place for place in _WRITABLE):
        return ""
    if path in _WRITABLE:
        return "it belongs to the image"
    return next((cure for place, cure in _CURES.items() if within(path, place)), _CURE)


def is_standard_directory(path: str) -> bool:
    """Whether it is one of those that every machine has for its owner."""
    return path in _WRITABLE


def real(path: str) -> str:
    """A cleaned path without links of the image: nothing can be mounted behind one."""
    for link, target in LINKS.items():
        if within(path, link):
            return target + path.removeprefix(link)
    return path


def idle(path: str) -> str:
    """Why a file that can be written has no effect here; "" where that is not known."""
    return next((why for place, why in _IDLE.items() if within(path, place)), "")
