"""Run a command as unit tests run: like an ordinary user, on a host with only locked programs.

    python3 build-support/ordinary_user.py TREE COMMAND...

The command gets the umask 022, and no privileges, even if root starts it. Its /usr is that of the
tools tree TREE, so it finds no program or library of the host, not even by an absolute path. All
other directories are the host's, and so is the network. A test that passes for root on Debian then
also passes for a contributor on Fedora.

If root starts the command, it runs as the user `tester`, who owns root's files but has none of
root's capabilities.

There is one exception to the locked /usr. A contributor may choose a Python of the host in place of
the project's locked one. That Python needs the host's libraries, so /usr then stays the host's.

This script uses only the standard library, so that tests need not depend on any other file for it.
"""

from __future__ import annotations

import ctypes
import os
import pwd
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

KIND_VARIABLE = "STRAKE_TEST_KIND"
"""`unit` for the command and its children. tests/plugins/unit_tests.py reads it."""
ID_FOR_ROOT = 60999
"""The UID and GID of `tester`."""

_LOCKED = ("bin", "lib", "lib32", "lib64", "libexec", "libx32", "sbin", "share", "include")
"""The directories in / and /usr that never come from the host."""
_CA_VARIABLES = ("SSL_CERT_FILE", "PIP_CERT")
"""Variables that name a CA bundle, which may be in the host's /usr."""

# Constants of linux/mount.h.
_MS_RDONLY = 1
_MS_REMOUNT = 1 << 5
_MS_BIND = 1 << 12
_MS_REC = 1 << 14
_MS_UNBINDABLE = 1 << 17
_MS_PRIVATE = 1 << 18
_MS_SLAVE = 1 << 19
_MNT_DETACH = 2
_SYS_PIVOT_ROOT = 155

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, what: object) -> None:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(what))


def _mount(source: Path | str, target: Path, flags: int, kind: bytes | None = None) -> None:
    arguments = (os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None)
    _check(_libc.mount(*arguments), source)


def _bind(source: Path, target: Path) -> None:
    """Make `source` appear at `target`, which does not exist yet."""
    if source.is_symlink():
        target.symlink_to(source.readlink())
        return
    if source.is_dir():
        target.mkdir()
    else:
        target.touch()
    _mount(source, target, _MS_BIND | _MS_REC)


def _make_read_only(target: Path) -> None:
    """Make a bind mount read-only.

    In a user namespace, a remount fails if it drops nosuid, nodev or noexec, so those are repeated.
    """
    flags = os.statvfs(target).f_flag
    kept = flags & (os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC)  # These equal the flags of mount(2).
    _mount("none", target, _MS_BIND | _MS_REMOUNT | _MS_RDONLY | kept)


def _become(uid: int, gid: int) -> None:
    """Enter new user and mount namespaces. The capabilities in them end at the next exec."""
    maps = {
        "setgroups": "deny",
        "uid_map": f"{uid} {os.geteuid()} 1",
        "gid_map": f"{gid} {os.getegid()} 1",
    }
    _check(_libc.unshare(os.CLONE_NEWUSER | os.CLONE_NEWNS), "a user namespace")
    for name, text in maps.items():
        Path("/proc/self", name).write_text(text)
    _mount("none", Path("/"), _MS_REC | _MS_SLAVE)


def _passwd(uid: int, gid: int) -> str:
    """Return the /etc/passwd of the tests, with root, the user and nobody.

    The host's file may lack the user: an LDAP account is found through a library in the host's
    /usr.
    """
    name = "tester"
    home = os.environ.get("HOME", "/")
    with suppress(KeyError):
        account = pwd.getpwuid(os.geteuid())
        home = account.pw_dir
        if account.pw_uid != 0:
            name = account.pw_name
    return (
        "root:x:0:0:root:/root:/bin/sh\n"
        f"{name}:x:{uid}:{gid}::{home}:/bin/sh\n"
        "nobody:x:65534:65534:nobody:/:/bin/false\n"
    )


def _root_entries(tree: Path) -> Iterator[tuple[Path, str]]:
    """Yield what the new root directory has, as pairs of a source and a relative path."""
    for entry in sorted(Path("/").iterdir()):
        if entry.name not in (*_LOCKED, "usr"):
            yield entry, entry.name
    for name in _LOCKED:
        for path in (name, f"usr/{name}"):
            if os.path.lexists(tree / path):
                yield tree / path, path
    # The working directory, the tree or the virtual environment may be in the host's /usr. For a
    # clone in /usr/src/strake, for example, all of /usr/src is kept. `parts[2]` is `src`.
    needed = (Path.cwd(), tree, Path(sys.prefix).resolve())
    for name in {path.parts[2] for path in needed if path.parent.is_relative_to("/usr")}:
        yield Path("/usr", name), f"usr/{name}"


def _change_root(tree: Path, passwd: str, env: Mapping[str, str]) -> dict[str, str]:
    """Replace /usr by the tree's. Return the environment variables that need a new value.

    A CA bundle in the host's /usr would disappear. So if SSL_CERT_FILE names one, that file is
    bound to /.SSL_CERT_FILE, and the result has this path. The same applies to PIP_CERT.
    """
    # Any empty directory will do.
    cwd = Path.cwd()
    new = tree / "build"
    _mount("tmpfs", new, 0, b"tmpfs")
    # If the tree is below /home, the loop binds /home into the new root, with all mounts below
    # /home. The new root is one of those mounts. Making it unbindable keeps it out of that copy.
    _mount("none", new, _MS_UNBINDABLE)
    (new / "usr").mkdir()
    for source, path in _root_entries(tree):
        with suppress(PermissionError):  # such as another user's FUSE mount
            _bind(source, new / path)
        if source.is_relative_to(tree) and not source.is_symlink():
            _make_read_only(new / path)
    _mount("none", new, _MS_PRIVATE)
    (new / ".passwd").write_text(passwd)
    _mount(new / ".passwd", new / "etc/passwd", _MS_BIND)
    moved = {}
    for name in _CA_VARIABLES:
        bundle = Path(env.get(name, "/")).resolve()
        if bundle.is_relative_to("/usr") and bundle.is_file():
            _bind(bundle, new / f".{name}")
            moved[name] = f"/.{name}"
    _make_read_only(new)
    os.chdir(new)
    _check(_libc.syscall(_SYS_PIVOT_ROOT, b".", b"."), "the new root")
    _check(_libc.umount2(b".", _MNT_DETACH), "the host's root")
    os.chdir(cwd)
    return moved


def main(tree: Path, command: list[str]) -> None:
    """Replace this process by the command. Raises OSError."""
    is_root = os.geteuid() == 0
    uid, gid = (ID_FOR_ROOT, ID_FOR_ROOT) if is_root else (os.geteuid(), os.getegid())
    passwd = _passwd(uid, gid)
    env = {**os.environ, KIND_VARIABLE: "unit"}
    if is_root:  # pytest names its temporary directory after the user.
        env |= {"USER": "tester", "LOGNAME": "tester"}
    os.umask(0o022)
    _become(uid, gid)
    store = tree.parents[1]  # The tree is STORE/tools/DIGEST.
    is_locked_python = Path(sys.base_prefix).resolve().is_relative_to(store)
    if is_locked_python:
        env |= _change_root(tree, passwd, env)
        env["PATH"] = "/usr/sbin:/usr/bin"
    os.execve(command[0], command, env)


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve(), sys.argv[2:])
    except OSError as error:
        sys.exit(
            f"error: cannot set up the host of unit tests: {error.filename}: {error.strerror}\n"
            "hint: ./strake doctor"
        )
