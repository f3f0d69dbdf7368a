"""Record a command's calls of chown(2) instead of performing them, with seccomp_unotify(2).

The command's user namespace has one user, so the kernel would refuse any other owner.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import resource
import struct
import threading
from contextlib import suppress

from tools.sandbox.enter import libc

# The numbers of system calls on x86-64.
_CHOWN = 92
_FCHOWN = 93
_LCHOWN = 94
_FCHOWNAT = 260
_SECCOMP = 317

# The filter, a classic BPF program that reads a `struct seccomp_data`.
_CALL_OFFSET = 0
_ARCHITECTURE_OFFSET = 4
_X86_64 = 0xC000003E
_LOAD = 0x20
_JUMP_IF_EQUAL = 0x15
_RETURN = 0x06
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000

# The arguments of seccomp(2), and the ioctls of the listener that it returns.
_SET_MODE_FILTER = 1
_NEW_LISTENER = 8
_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_REQUEST = struct.Struct("QIIiIQ6Q")
"""`struct seccomp_notif`: ID, PID, flags, call, architecture, instruction pointer, arguments."""
_RESPONSE = struct.Struct("QqiI")
"""`struct seccomp_notif_resp`: ID, return value, negative errno, flags."""

_AT_FDCWD = -100
_AT_SYMLINK_NOFOLLOW = 0x100
_PATH_MAX = 4096
_FILTER = (
    (_LOAD, 0, 0, _ARCHITECTURE_OFFSET),
    (_JUMP_IF_EQUAL, 0, 5, _X86_64),
    (_LOAD, 0, 0, _CALL_OFFSET),
    (_JUMP_IF_EQUAL, 4, 0, _CHOWN),
    (_JUMP_IF_EQUAL, 3, 0, _FCHOWN),
    (_JUMP_IF_EQUAL, 2, 0, _LCHOWN),
    (_JUMP_IF_EQUAL, 1, 0, _FCHOWNAT),
    (_RETURN, 0, 0, _ALLOW),
    (_RETURN, 0, 0, _NOTIFY),
)
"""Notifies of the four chown calls, and allows all others.

A row is the operation, the number of rows to skip if true and if false, and the operand.
"""


class Recorder:
    """The supervisor of this process's future children. It must share their root directory.

    If the kernel refuses the filter, nothing is recorded, and chown fails for other owners.
    """

    def __init__(self) -> None:
        self._owners: dict[int, tuple[int, int]] = {}
        self._device = os.stat("/").st_dev
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in _FILTER))
        program = struct.pack("HP", len(_FILTER), ctypes.addressof(code))
        self._listener: int = libc.syscall(_SECCOMP, _SET_MODE_FILTER, _NEW_LISTENER, program)

    def start(self) -> None:
        """Answer calls from now on. Call this after the last fork."""
        # `_record` keeps every recorded file open.
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        if self._listener >= 0:
            threading.Thread(target=self._serve, daemon=True).start()

    def owners(self) -> dict[int, tuple[int, int]]:
        """Return the requested UID and GID by inode. -1 means that the ID was not changed."""
        return dict(self._owners)

    def _serve(self) -> None:
        while True:
            # Receiving and sending fail if a signal has interrupted the caller.
            with suppress(OSError):
                request = fcntl.ioctl(self._listener, _RECEIVE, bytes(_REQUEST.size))
                request_id, pid, _, call, _, _, *arguments = _REQUEST.unpack(request)
                error = 0
                try:
                    self._record(pid, call, arguments)
                except OSError as failure:
                    error = -(failure.errno or 1)
                fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(request_id, 0, error, 0))

    def _record(self, pid: int, call: int, arguments: list[int]) -> None:
        if call == _FCHOWNAT:
            dir_fd, path_address, uid, gid, flags = arguments[:5]
        elif call == _FCHOWN:
            dir_fd = arguments[0]
            path_address = 0
            uid = arguments[1]
            gid = arguments[2]
            flags = 0
        else:
            dir_fd = _AT_FDCWD
            path_address, uid, gid = arguments[:3]
            flags = _AT_SYMLINK_NOFOLLOW if call == _LCHOWN else 0
        uid = _signed(uid)
        gid = _signed(gid)
        # sed -i and useradd give a new file the owner that stat(2) shows for the old one. Here that
        # is always the namespace's only user, and not the recorded owner, so the call is ignored.
        if call == _FCHOWN and uid in (-1, os.getuid()) and gid in (-1, os.getgid()):
            return
        path = _string(pid, path_address) if path_address else b""
        handle = _open(pid, _signed(dir_fd), path, flags)
        self._set_owner(handle, uid, gid)

    def _set_owner(self, handle: int, uid: int, gid: int) -> None:
        status = os.fstat(handle)
        # The first handle stays open, so that no later file can get the same inode.
        if status.st_dev != self._device or status.st_ino in self._owners:
            os.close(handle)
        if status.st_dev == self._device:
            old_uid, old_gid = self._owners.get(status.st_ino, (-1, -1))
            new_uid = old_uid if uid < 0 else uid
            new_gid = old_gid if gid < 0 else gid
            self._owners[status.st_ino] = (new_uid, new_gid)


def _signed(argument: int) -> int:
    return ctypes.c_int32(argument).value


def _string(pid: int, address: int) -> bytes:
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        return os.pread(memory.fileno(), _PATH_MAX, address).partition(b"\0")[0]


def _open(pid: int, dir_fd: int, path: bytes, flags: int) -> int:
    """Open the file that the process `pid` means by a path relative to its `dir_fd`."""
    start = b"/proc/%d/cwd" % pid if dir_fd == _AT_FDCWD else b"/proc/%d/fd/%d" % (pid, dir_fd)
    if not path:
        return os.open(start, os.O_PATH)
    if path.startswith(b"/proc/self/"):
        path = path.replace(b"self", b"%d" % pid, 1)
    no_follow = os.O_NOFOLLOW if flags & _AT_SYMLINK_NOFOLLOW else 0
    return os.open(os.path.join(start, path), os.O_PATH | no_follow)
