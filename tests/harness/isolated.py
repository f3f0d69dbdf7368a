"""Run a foreign server in a network namespace that has only a loopback, so it cannot call out.

The test still reaches it: a socket on the test's own loopback is passed into the namespace, where
this module runs as a program and relays each connection to the server.
"""

import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from tools.sandbox import enter

_TMP = Path("/tmp")


@contextmanager
def server(
    argv: Sequence[str | Path], port: int, env: Mapping[str, str], log: Path
) -> Iterator[int]:
    """Run a server that listens on `port`, and yield the port of 127.0.0.1 that leads to it.

    Until the server listens, connections are accepted and closed.
    """
    with socket.create_server(("127.0.0.1", 0), backlog=128) as listener, log.open("wb") as output:
        descriptor = listener.fileno()
        with subprocess.Popen(
            [sys.executable, "-m", "tests.harness.isolated", str(descriptor), str(port), *argv],
            stdin=subprocess.PIPE,  # The relay ends when this is closed, also by a crash.
            stdout=output,
            stderr=output,
            cwd=log.parent,
            env={**env, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))},
            pass_fds=[descriptor],
        ):
            yield listener.getsockname()[1]


def command(argv: Sequence[str | Path]) -> list[str | Path]:
    """Return a command line that runs a program in such a namespace, without a relay."""
    path = os.pathsep.join(map(os.path.abspath, sys.path))
    module = (sys.executable, "-P", "-m", "tests.harness.isolated")
    return ["env", f"PYTHONPATH={path}", *module, "--", "env", "-u", "PYTHONPATH", *argv]


def _pump(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 18):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _relay(outer: socket.socket, port: int) -> None:
    with outer, suppress(OSError), socket.create_connection(("127.0.0.1", port)) as inner:
        for each in (outer, inner):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=_pump, args=(outer, inner), daemon=True)
        requests.start()
        _pump(inner, outer)
        requests.join()


def _accept(listener: socket.socket, port: int) -> None:
    while True:
        threading.Thread(target=_relay, args=(listener.accept()[0], port), daemon=True).start()


def _make_tmp_private(*needed: str) -> None:
    """Mount an empty /tmp, with only the folders that hold `needed`.

    SeaweedFS has sockets with fixed names there, through which two servers would mix their data.
    """
    enter.check(enter.libc.unshare(enter.CLONE_NEWNS), "unshare")
    enter.mount("none", "/", None, enter.MS_REC | enter.MS_PRIVATE)
    paths = (Path(form(each)) for each in needed for form in (os.path.abspath, os.path.realpath))
    folders = {Path(*each.parts[:3]) for each in paths if _TMP in each.parents}
    opened = {folder: os.open(folder, os.O_PATH) for folder in folders}
    enter.mount("tmpfs", str(_TMP), "tmpfs", 0)
    for folder, descriptor in opened.items():
        folder.mkdir()
        enter.mount(f"/proc/self/fd/{descriptor}", str(folder), None, enter.MS_BIND | enter.MS_REC)
        os.close(descriptor)


def _leave_network() -> None:
    uid = os.geteuid()
    gid = os.getegid()
    if enter.libc.unshare(enter.CLONE_NEWNET):
        enter.check(enter.libc.unshare(enter.CLONE_NEWUSER | enter.CLONE_NEWNET), "unshare")
        maps = {"setgroups": "deny", "uid_map": f"{uid} {uid} 1", "gid_map": f"{gid} {gid} 1"}
        for name, text in maps.items():
            Path("/proc/self", name).write_text(text)
    enter.loopback_up()


def _serve(descriptor: str, port: str, *argv: str) -> None:
    _make_tmp_private(os.getcwd(), argv[0], sys.base_prefix)
    listener = socket.socket(fileno=int(descriptor))
    threading.Thread(target=_accept, args=(listener, int(port)), daemon=True).start()
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL) as process:
        try:
            sys.stdin.read()
        finally:
            process.kill()


if __name__ == "__main__":
    _leave_network()
    if sys.argv[1] == "--":
        os.execvp(sys.argv[2], sys.argv[2:])
    _serve(*sys.argv[1:])
