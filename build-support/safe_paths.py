"""Re-execute a script with the clone and the cache bind-mounted at short, safe paths.

    python3 build-support/safe_paths.py CLONE CACHE SCRIPT [ARGUMENT...]

Interpreters, shells and Pants fail if their own paths are very long or contain characters such as
`:`, quotes or `$`. Bind mounts in a private mount namespace hide such paths from all of them.

The script supports CPython 3.6 and later and uses only the standard library.
"""

import ctypes
import hashlib
import os
import sys

CLONE_NEWNS = 0x00020000
CLONE_NEWUSER = 0x10000000
MS_BIND = 4096
MS_REC = 16384
MS_SLAVE = 1 << 19


def main(clone, cache, script, *arguments):
    uid = os.getuid()
    gid = os.getgid()
    digest = hashlib.sha256(os.fsencode(clone + "\0" + cache)).hexdigest()
    base = f"/tmp/strake-{uid}/{digest[:12]}"
    mounts = {clone: base + "/clone", cache: base + "/cache/strake"}
    for path in mounts.values():
        os.makedirs(path, mode=0o700, exist_ok=True)
    if os.lstat(os.path.dirname(base)).st_uid != uid:
        raise PermissionError(1, "is owned by another user", os.path.dirname(base))

    libc = ctypes.CDLL(None, use_errno=True)

    def check(result, path):
        if result != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)

    if libc.unshare(CLONE_NEWNS) != 0:
        check(libc.unshare(CLONE_NEWNS | CLONE_NEWUSER), "namespace")
        for name, text in (("setgroups", "deny"), ("uid_map", uid), ("gid_map", gid)):
            with open("/proc/self/" + name, "w") as file:
                file.write(text if text == "deny" else f"{text} {text} 1")
    check(libc.mount(None, b"/", None, MS_REC | MS_SLAVE, None), "/")
    for path, plain in mounts.items():
        source = os.fsencode(path)
        target = os.fsencode(plain)
        check(libc.mount(source, target, None, MS_BIND | MS_REC, None), path)
    os.environ["XDG_CACHE_HOME"] = base + "/cache"
    program = f"{base}/clone/{script}"
    os.execv(program, [program, *arguments])


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except OSError as error:
        sys.exit(
            f"error: Pants cannot handle the path {sys.argv[1]}, and it cannot be bind-mounted:"
            f" {error.filename or 'user namespace'}: {error.strerror}\n"
            "hint: move the clone and the cache to short, simple paths, or allow user namespaces;"
            " on Ubuntu, run sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0"
        )
