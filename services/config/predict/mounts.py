"""Finds mount units and fstab lines that cannot be mounted."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from services.config.ignition.unsupported import escape_path
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict import units
from services.config.predict.setup import ProvisionedMachine

FSTAB = "/etc/fstab"
_NO_DRIVER = ("", "auto", "none", "bind", "swap")
"""Types that name no file system driver, so there is none to look for."""
_NETWORK = ("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs")
_UNSTABLE = re.compile(r"/dev/(?:[sv]d[a-z]+\d*|nvme\d+n\d+(?:p\d+)?|md\d+|dm-\d+)")
"""The kernel gives these names in the order in which it finds the disks."""
_CAN_CHANGE = "a name that can change between boots: use one in /dev/disk/by-id or by-label"


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's mounts."""
    yield from _unit_problems(setup)
    yield from _fstab_problems(setup)


def _unit_problems(setup: ProvisionedMachine) -> Iterator[Notice]:
    for file in units.own_files(setup):
        stem, _, kind = file.unit.rpartition(".")
        if kind not in ("mount", "automount", "swap"):
            continue
        values = {entry.key: entry.value for entry in file.entries}
        source = values.get("What", "")
        options = values.get("Options", "")
        if reason := _type_problem(values.get("Type", ""), source, options, setup):
            yield file.notice(f"{file.unit} fails: {reason}", "Type")
        if _UNSTABLE.fullmatch(source):
            yield file.notice(f"{file.unit} mounts {source}, {_CAN_CHANGE}", source)
        where = values.get("Where", "")
        if where.startswith("/") and "%" not in where:
            expected = escape_path(posixpath.normpath(where))
            if stem != expected:
                text = f"{file.unit} fails: for Where={where}, it must be named {expected}.{kind}"
                yield file.notice(text, "Where")


def _fstab_problems(setup: ProvisionedMachine) -> Iterator[Notice]:
    for line in setup.texts.get(FSTAB, "").split("\n"):
        # Pad the fields, so that a comment or a short line gives empty strings.
        what, where, kind, options, *_ = [*line.partition("#")[0].split(), "", "", "", ""]
        reason = _type_problem(kind, what, options, setup)
        machine = setup.machine
        if where.startswith("/") and machine.is_missing(where) and machine.is_read_only(where):
            reason = "the root file system is read-only: use a mount point below /var or /mnt"
        if reason:
            yield about_file(FSTAB, f"{where} in {FSTAB} cannot be mounted: {reason}", where)
        elif _UNSTABLE.fullmatch(what):
            yield about_file(FSTAB, f"{FSTAB} mounts {what}, {_CAN_CHANGE}", what)


def _type_problem(kind: str, what: str, options: str, setup: ProvisionedMachine) -> str:
    """Return why the machine cannot mount the file system type `kind`, or "" if it may.

    `what` and `options` are the mount's source and options. In doubt, the result is "": if
    /proc/filesystems cannot be read, or if the type has a systemd specifier such as %i.
    """
    if kind in ("", "auto"):  # mount(8) recognizes network shares by their form.
        if what.startswith("//"):  # //server/share
            kind = "cifs"
        elif re.match(r"[\w.-]+:/", what):  # server:/export
            kind = "nfs"
    known = set(setup.machine.text("/proc/filesystems").split()) - {"nodev"}
    if not known:
        return ""
    if kind not in known:
        known |= _modules(setup)
    if kind in ("nfs", "nfs4") and kind in known:
        return _nfs_problem(kind, options, setup)
    has_driver = not known.isdisjoint(kind.split(","))  # "ext4,xfs" means either of the two.
    if has_driver or kind in _NO_DRIVER or "%" in kind:
        return ""
    # The kernel lacks the type. A helper can still mount it through FUSE: for "fuse.sshfs", that is
    # mount.fuse.sshfs or mount.fuse. The types in `_NETWORK` need the kernel's driver in any case.
    helpers = (f"/usr/sbin/mount.{name}" for name in (kind, kind.partition(".")[0]))
    if kind not in _NETWORK and not all(map(setup.lacks, helpers)):
        return ""
    if kind.startswith("fuse."):
        return f"the image has no mount helper for {kind}: run the FUSE program in a service"
    # These are real file systems, so their names are not typos.
    suggestion = "" if kind in (*_NETWORK, "xfs", "btrfs", "zfs") else misspelling_of(kind, known)
    return f"the kernel has no {kind} file system{did_you_mean(suggestion)}"


def _modules(setup: ProvisionedMachine) -> set[str]:
    """Return the file systems that a running machine would load a module for."""
    tables = map(setup.machine.content, setup.machine.glob("/usr/lib/modules/*/modules.alias"))
    return {name.decode() for data in tables for name in re.findall(rb"alias fs-(\w+) ", data)}


def _nfs_problem(kind: str, options: str, setup: ProvisionedMachine) -> str:
    """Return why an NFS mount fails for lack of the server's IP address, or "".

    The kernel needs the option `addr=`. Normally, mount.nfs resolves the server's name and adds
    that option. Without mount.nfs, the config must give it.
    """
    has_address = any(option.startswith("addr=") for option in options.split(","))
    if has_address or not setup.lacks(f"/usr/sbin/mount.{kind}"):
        return ""
    return (
        f"the image has no mount.{kind}, so the options must give the server's IP address and the "
        "NFS version, as in addr=192.0.2.1,vers=4.2"
    )
