"""Apply a build variation to this process, then exec the build.

Run this as a script with `python -I -S`. Its one argument is a JSON object with the keys umask,
hostname, uid, cpus, argv, env and cwd. The UID is changed by mapping the caller to another UID in a
user namespace. If user namespaces are not allowed, the build runs with the caller's UID and host
name, and a note is printed to standard error.
"""

import json
import os
import socket
import sys


def _map(name: str, text: str) -> None:
    with open(f"/proc/self/{name}", "w") as file:
        file.write(text)


def _change_user_and_host(uid: int, hostname: str) -> None:
    euid = os.geteuid()
    egid = os.getegid()
    try:
        os.unshare(os.CLONE_NEWUSER | os.CLONE_NEWUTS)
    except OSError as error:
        print(f"note: user and host name are not varied: {error.strerror}", file=sys.stderr)
        return
    _map("setgroups", "deny")
    _map("uid_map", f"{uid} {euid} 1")
    _map("gid_map", f"{uid} {egid} 1")
    socket.sethostname(hostname)


def main(text: str) -> None:
    """Apply the variation and execute the build; does not return."""
    config = json.loads(text)
    os.umask(config["umask"])
    allowed = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, allowed[: config["cpus"]] if config["cpus"] else allowed)
    if config["uid"] is not None:
        _change_user_and_host(config["uid"], config["hostname"])
    os.chdir(config["cwd"])
    os.execve(config["argv"][0], config["argv"], config["env"])


if __name__ == "__main__":
    main(sys.argv[1])
