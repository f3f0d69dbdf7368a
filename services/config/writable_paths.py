"""Rules for which paths a config may write to. The root filesystem is read-only (dm-verity)."""

from __future__ import annotations

LINKS = {
    "/home": "/var/home",
    "/opt": "/var/opt",
    "/root": "/var/roothome",
    "/srv": "/var/srv",
    "/usr/libexec/kubernetes": "/var/kubernetes",
    "/usr/local": "/var/local",
}
"""Writable directories that are symlinks in the image, with their targets."""

_WRITABLE = ("/etc", "/var", "/run", "/tmp", "/media", "/mnt", *LINKS)

_ADVICE = {
    "/boot": "the boot loader and kernels are signed and are installed by updates",
    "/dev": "it is managed by the kernel",
    "/oem": "the OEM partition is read-only; use /etc",
    "/proc": "it is managed by the kernel; use a file in /etc/sysctl.d",
    "/sys": "it is managed by the kernel; use a file in /etc/tmpfiles.d",
    "/usr/lib/systemd": "it is verified and read-only; use /etc/systemd",
    "/usr/share/oem": "it is verified and read-only; use /etc",
    "/usr": "it is verified and read-only; programs go to /opt/bin",
    "/bin": "it is verified and read-only; programs go to /opt/bin",
    "/lib": "it is verified and read-only; units go to /etc/systemd/system, libraries to /opt",
    "/lib64": "it is verified and read-only; libraries go to /opt",
    "/sbin": "it is verified and read-only; programs go to /opt/bin",
}
"""The hint for each read-only directory. The first match wins."""

_DEFAULT_ADVICE = (
    "the root file system is verified and read-only; use a directory below /var, /opt or /srv"
)

SELINUX = "/etc/selinux"
"""A read-only mount. Entries below it get a warning and are not written."""

KEY_FILES = "/etc/NetworkManager/system-connections"
"""A config's files in this directory are translated for systemd-networkd."""

_NETWORKD = "systemd-networkd manages the network: use /etc/systemd/network/NAME.network"
_NO_PACKAGES = "there is no package manager"
_IGNORED_PATHS = {
    "/etc/NetworkManager": _NETWORKD,
    "/etc/apk": _NO_PACKAGES,
    "/etc/apparmor.d": "there is no AppArmor",
    "/etc/apt": _NO_PACKAGES,
    "/etc/dhcp/dhclient.conf": _NETWORKD,
    "/etc/dhcpcd.conf": _NETWORKD,
    "/etc/dnf": _NO_PACKAGES,
    "/etc/netctl": _NETWORKD,
    "/etc/netplan": _NETWORKD,
    "/etc/network": _NETWORKD,
    "/etc/nmstate": _NETWORKD,
    "/etc/resolvconf": "systemd-resolved resolves names: use /etc/systemd/resolved.conf",
    "/etc/rpm-ostreed.conf": _NO_PACKAGES,
    SELINUX: "SELinux is always enforcing, and its policy is part of the image",
    "/etc/sysconfig/network": _NETWORKD,
    "/etc/sysconfig/network-scripts": _NETWORKD,
    "/etc/wicked": _NETWORKD,
    "/etc/yum.repos.d": _NO_PACKAGES,
    "/etc/yum.conf": _NO_PACKAGES,
    "/etc/zypp": _NO_PACKAGES,
}
"""Paths that only other distributions read, with the reason why they have no effect here."""
_MODULE_PATHS = ("/etc/modprobe.d", "/etc/modules")


def within(path: str, directory: str) -> bool:
    """Return whether a normalized path is `directory` or is under it."""
    return path == directory or path.startswith(directory.rstrip("/") + "/")


def why_unwritable(path: str) -> str:
    """Return why a normalized path is not writable and what to use instead, or ""."""
    if any(within(path, prefix) and path != prefix for prefix in _WRITABLE):
        return ""
    if path in _WRITABLE:
        return "it belongs to the image"
    return next(
        (advice for prefix, advice in _ADVICE.items() if within(path, prefix)), _DEFAULT_ADVICE
    )


def is_standard_directory(path: str) -> bool:
    """Return whether `path` is one of the standard writable directories, such as /etc or /opt."""
    return path in _WRITABLE


def resolve(path: str) -> str:
    """Resolve the image's symlinks in a normalized path, for use as a mount point."""
    for link, target in LINKS.items():
        if within(path, link):
            return target + path.removeprefix(link)
    return path


def why_ignored(path: str, *, has_modules: bool = False) -> str:
    """Return why a writable file has no effect on this system, or "" if no reason is known."""
    if not has_modules and any(within(path, prefix) for prefix in _MODULE_PATHS):
        return "the kernel has no modules, except in the metal flavor"
    if path.rpartition("/")[0] == KEY_FILES:
        return ""
    if path == "/etc/modules":
        return "use a file in /etc/modules-load.d"
    return next((reason for prefix, reason in _IGNORED_PATHS.items() if within(path, prefix)), "")
