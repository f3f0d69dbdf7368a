"""Reload commands that make changed files take effect.

Ignition runs in the initrd, before anything has read /etc. Here systemd is already running, so
services that read their configuration only at startup must be reloaded.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from services.config.apply.steps import Run
from services.lib.release import extension_names
from services.lib.systemd import systemctl

EXTENSION_DIRECTORIES = ("/etc/extensions/", "/var/lib/extensions/")
_ZRAM = ("/etc/systemd/zram-generator.conf", "/run/systemd/zram-generator.conf")

UNIT_SOURCES = (
    "/etc/systemd/system",
    "/run/systemd/system",
    "/etc/containers/systemd/",
    "/run/containers/systemd/",
    "/etc/fstab",
    *_ZRAM,
    *EXTENSION_DIRECTORIES,
)
"""Path prefixes from which systemd and its generators load units."""

MERGE_EXTENSIONS = Run(("systemd-sysext", "refresh"), critical=False)

_RESTART = "systemctl --no-block try-restart"
_COMMANDS = {
    "hostname --file /etc/hostname": ("/etc/hostname",),
    " ".join(MERGE_EXTENSIONS.argv): EXTENSION_DIRECTORIES,
    "ldconfig -X": ("/etc/ld.so.conf",),
    "systemd-sysusers": ("/etc/sysusers.d/", "/run/sysusers.d/", *EXTENSION_DIRECTORIES),
    "systemd-tmpfiles --create": ("/etc/tmpfiles.d/", "/run/tmpfiles.d/", *EXTENSION_DIRECTORIES),
    # The pattern matches nothing in the lean flavor, which has no modules.
    "systemctl restart --state=loaded systemd-modules-load.*": (
        "/etc/modules-load.d/",
        "/run/modules-load.d/",
    ),
    "systemctl start strake-zram.service": ("/etc/modules-load.d/",),
    "systemctl restart systemd-sysctl.service": ("/etc/sysctl.", "/run/sysctl.d/"),
    "update-ca-certificates": (
        "/etc/ca-certificates.conf",
        "/etc/pki/ca-trust/source/",
        "/etc/ssl/certs/",
        "/usr/local/share/ca-certificates/",
    ),
    "systemctl daemon-reload": UNIT_SOURCES,
    "systemctl --no-block start swap.target": _ZRAM,
    "systemctl restart strake-extensions-apply.service": EXTENSION_DIRECTORIES,
    "systemctl restart strake-extensions-select.service": extension_names.LISTS,
    "systemctl --no-block start strake-extensions.service": extension_names.LISTS,
    f"{_RESTART} systemd-networkd.service": ("/etc/systemd/network", "/run/systemd/network"),
    f"{_RESTART} systemd-journald.service": (
        "/etc/systemd/journald.conf",
        "/run/systemd/journald.conf",
    ),
    f"{_RESTART} systemd-logind.service": ("/etc/systemd/logind.conf", "/var/lib/systemd/linger/"),
    f"{_RESTART} systemd-resolved.service": (
        "/etc/systemd/resolved.conf",
        "/run/systemd/resolved.conf",
    ),
    f"{_RESTART} systemd-timesyncd.service": (
        "/etc/systemd/timesyncd.conf",
        "/run/systemd/timesyncd.conf",
    ),
    f"{_RESTART} ssh.service": ("/etc/ssh/",),
}
"""Reload commands in execution order, each with the path prefixes that trigger it."""


def steps(paths: Sequence[str]) -> Iterator[Run]:
    """Yield the reload commands for a list of changed paths."""
    if any(path.startswith("/etc/udev/") or path.endswith(".link") for path in paths):
        units = ("systemd-udevd.service", "systemd-udev-trigger.service")
        yield from (Run(systemctl.command("try-restart", unit), critical=False) for unit in units)
    for command, prefixes in _COMMANDS.items():
        if any(path.startswith(prefixes) for path in paths):
            yield Run(tuple(command.split()), critical=False)
