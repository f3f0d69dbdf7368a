"""An ext4 file system for each member, which loses its unsynced data in a power cut.

SIGKILL alone keeps the page cache. The file systems are on loop devices, in a private mount
namespace of the test process. This requires root. The functions raise StrakeError or OSError.
"""

import ctypes
import fcntl
import os
import shutil
import struct
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from services.lib import proc
from tests.faults.processes import Member
from tests.harness.scenario import ScenarioError, expect

_CLONE_NEWNS = 0x20000
_EXT4_IOC_SHUTDOWN = 0x8004587D
_NO_LOG_FLUSH = 2
_LOOP_MAJOR = 7


def available() -> bool:
    """Return whether this process can create file systems on loop devices."""
    has_loops = os.geteuid() == 0 and os.access("/dev/loop-control", os.W_OK)
    return has_loops and bool(shutil.which("mkfs.ext4"))


@contextmanager
def per_member(members: Sequence[Member]) -> Iterator[None]:
    """Mount a new file system at each data directory. Call this before starting threads."""
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNS) != 0:
        raise ScenarioError(f"cannot create a mount namespace: {os.strerror(ctypes.get_errno())}")
    proc.run(["mount", "--make-rprivate", "/"])
    with ExitStack() as mounts:
        for member in members:
            member.data_dir.mkdir(exist_ok=True)
            proc.run(["mkfs.ext4", "-qF", "-E", "lazy_journal_init", str(_image(member)), "2G"])
            _mount(member)
            mounts.callback(proc.run, ["umount", str(member.data_dir)], check=False)
        yield


def lose_unsynced(member: Member) -> None:
    """Discard everything that a killed member has written but not synced."""
    directory = os.open(member.data_dir, os.O_RDONLY | os.O_DIRECTORY)
    try:
        is_ours = member.data_dir.is_mount() and os.major(os.fstat(directory).st_dev) == _LOOP_MAJOR
        expect(is_ours, f"{member.data_dir} is not a file system of this test")
        fcntl.ioctl(directory, _EXT4_IOC_SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))
    finally:
        os.close(directory)
    proc.run(["umount", str(member.data_dir)])
    _mount(member)


def _image(member: Member) -> Path:
    return member.data_dir.with_suffix(".ext4")


def _mount(member: Member) -> None:
    # Without `noauto_da_alloc`, ext4 makes up for a missing sync before a rename.
    options = "loop,noinit_itable,noauto_da_alloc,commit=600"
    proc.run(["mount", "-o", options, str(_image(member)), str(member.data_dir)])
