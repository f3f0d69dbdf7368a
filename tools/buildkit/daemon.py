"""A private BuildKit daemon: dockerd from the locked package set `buildkit`, in namespaces.

    with private_daemon(tree, state, network=False) as client:
        client.build(...)

The daemon is root only in its own user namespace, so it cannot change the host's mounts, cgroups or
firewall. It sees the tools tree and its state directory, and ends with the calling process.
"""

import errno
import json
import os
import shutil
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO

from services.lib import proc
from services.lib.buildkit import BuildError, BuildKitError, Client, DaemonError
from services.lib.runtime import locks
from tools.buildkit import ids

SET = "buildkit"
"""The package set in os/packages/packages.lock that the tree must hold."""

_START_TIMEOUT_S = 180.0
_STOP_TIMEOUT_S = 60.0
_POLL_S = 0.03
_FULL_BYTES = 16 << 20
"""With less free space than this, the daemon may crash instead of reporting a full disk."""
_SOCKET = "docker.sock"
_PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy")
_SETTINGS = {
    "bridge": "none",
    "builder": {"gc": {"enabled": True, "defaultKeepStorage": "20GB"}},
    "data-root": "/state/data",
    "exec-root": "/run/docker",
    "features": {"containerd-snapshotter": True},
    "group": "root",
    "hosts": [f"unix:///state/{_SOCKET}"],
    "ip-forward": False,
    "ip-masq": False,
    "ip6tables": False,
    "iptables": False,
    "log-level": "warn",
    "pidfile": "/run/docker.pid",
    "userland-proxy": False,
}
# dockerd finds this wrapper first in its PATH. It edits the OCI configuration of each build step
# with the jq program `_STEP_FILTER`, and then runs the real runc.
_RUNC = """\
#!/bin/sh
# Adapt a step to a user namespace that has no cgroups, no sysfs and perhaps no group `tty`.
for argument; do
    if [ "$previous" = --bundle ]; then
        config=$(jq -f /run/step.jq "$argument/config.json") || exit
        printf '%s\\n' "$config" >"$argument/config.json"
    fi
    previous=$argument
done
exec /usr/sbin/runc --rootless=true "$@"
"""
_STEP_FILTER = """\
del(.linux.resources, .linux.cgroupsPath, .process.oomScoreAdj, .process.apparmorProfile)
| .mounts |= map(select(.destination | startswith("/sys/") | not))
| (.mounts[] | select(.type == "sysfs")) |= . + {type: "tmpfs", source: "tmpfs"}
| (.mounts[] | select(.type == "devpts") | .options) -= ["gid=5"]
| if .process.user.additionalGids == [0] then del(.process.user.additionalGids) end
"""
_NAMESPACES_HINT = (
    "allow user namespaces (sysctl user.max_user_namespaces, kernel.unprivileged_userns_clone=1, "
    "kernel.apparmor_restrict_unprivileged_userns=0), or use a running buildkitd or dockerd"
)
_ONE_ID_HINT = (
    "the private daemon has only the IDs of root; for other owners, install newuidmap (the package "
    "uidmap) and give your account ranges in /etc/subuid and /etc/subgid"
)
_ID_SYMPTOMS = ("chown", "subordinate", "setgroups", "setgid", "setuid", "not mapped", "uid 0")
"""Words in a failed build's output which suggest that it needed other IDs than root's."""


@contextmanager
def private_daemon(
    tree: Path, state: Path, *, network: bool = True, on_wait: Callable[[], None] | None = None
) -> Iterator[Client]:
    """Run a daemon while the block runs, and yield a client of it.

    Args:
        tree: the unpacked package set `SET`.
        state: the directory of the build cache. It is created if necessary, and can be used again.
            Delete it with `remove_state`.
        network: whether the daemon and its steps share the host's network, or have none.
        on_wait: called if another daemon is using `state`, before waiting for its end.

    Raises:
        DaemonError: the host lacks something that the daemon needs.
    """
    config = {
        "tree": str(tree.resolve()),
        "state": str(state.resolve()),
        "network": network,
        "argv": ["/usr/sbin/dockerd", "--config-file=/run/daemon.json"],
        "env": _environment(network),
        "files": _files(network),
    }
    with (
        _locked(state, on_wait) as state_fd,
        _explaining_a_full_disk(state),
        (state / "log").open("w+b") as log,
    ):
        (state / _SOCKET).unlink(missing_ok=True)
        if network:
            (state / "ca.pem").write_bytes(_host_certificates())
        with _launched(config, log) as (process, has_ids):
            # The path of a socket is limited to 107 bytes, which `state` may exceed.
            address = f"unix:///proc/{os.getpid()}/fd/{state_fd}/{_SOCKET}"
            with _connect(address, process, log) as client:
                try:
                    yield client
                except BuildError as error:
                    evidence = "\n".join((error.message, *error.log)).lower()
                    if not has_ids and any(word in evidence for word in _ID_SYMPTOMS):
                        error.hint = _ONE_ID_HINT
                    raise


def remove_state(state: Path) -> None:
    """Delete a daemon's state directory, once no daemon uses it. Raises DaemonError."""
    if not state.exists():
        return
    with _locked(state, on_wait=None), open(os.memfd_create("log"), "w+b") as log:
        with _launched({"state": str(state.resolve())}, log) as (process, _):
            process.wait()
        if process.returncode:
            raise DaemonError(f"cannot remove {state}: {_last_line(log)}")


@contextmanager
def _locked(state: Path, on_wait: Callable[[], None] | None) -> Iterator[int]:
    with ExitStack() as stack:
        try:
            state.mkdir(mode=0o700, parents=True, exist_ok=True)
            state_fd = stack.enter_context(locks.held(state, on_wait=on_wait))
        except OSError as error:
            raise DaemonError(f"cannot create {state}: {error.strerror}") from error
        yield state_fd


@contextmanager
def _explaining_a_full_disk(state: Path) -> Iterator[None]:
    """Name `state` in errors that its disk has caused. The daemon knows it only as /state."""
    advice = f"free some space on the disk of {state}, or delete that cache"
    command = "./strake container prune"
    try:
        yield
    except (BuildError, DaemonError) as error:
        if "no space left" in error.message or shutil.disk_usage(state).free < _FULL_BYTES:
            error.advice = advice
            error.command = command
        raise
    except OSError as error:
        if error.errno != errno.ENOSPC or shutil.disk_usage(state).free >= _FULL_BYTES:
            raise
        message = "the private BuildKit daemon has no space left"
        raise DaemonError(message, advice, command=command) from error


@contextmanager
def _launched(config: object, log: IO[bytes]) -> Iterator[tuple[subprocess.Popen[bytes], bool]]:
    """Start the launcher, and yield it and whether its namespace has more IDs than root's."""
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "tools.buildkit.launcher", json.dumps(config)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=log,
        bufsize=0,
        env={**proc.FIXED_ENV, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))},
        start_new_session=True,
    )
    assert process.stdin and process.stdout
    try:
        # The launcher prints a line once it has its user namespace, and then waits for one.
        if not process.stdout.read(1):
            process.wait()
            raise _start_error(log)
        try:
            has_ids = ids.map_ids(process.pid)
        except OSError as error:
            message = f"cannot become root in a user namespace: {error.strerror}"
            raise DaemonError(message, _NAMESPACES_HINT) from error
        process.stdin.write(b"\n")
        yield process, has_ids
    finally:
        process.stdin.close()
        process.stdout.close()
        with suppress(subprocess.TimeoutExpired):
            process.wait(_STOP_TIMEOUT_S)
        process.kill()
        process.wait()


def _connect(address: str, process: subprocess.Popen[bytes], log: IO[bytes]) -> Client:
    deadline = time.monotonic() + _START_TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(BuildKitError):
            # There is no bridge, so steps use the daemon's own network.
            return Client(address, host_network=True, timeout=_START_TIMEOUT_S)
        time.sleep(_POLL_S)
    raise _start_error(log)


def _start_error(log: IO[bytes]) -> DaemonError:
    cause = _last_line(log)
    # The launcher reports a failure to set up the namespaces with the prefix "sandbox: ".
    hint = _NAMESPACES_HINT if cause.startswith("sandbox: ") else f"see {log.name}"
    cause = cause.removeprefix("sandbox: ")
    return DaemonError(f"the private BuildKit daemon did not start: {cause}", hint)


def _last_line(log: IO[bytes]) -> str:
    log.seek(0)
    return log.read().decode(errors="replace").strip().rpartition("\n")[2] or "it gave no reason"


def _environment(network: bool) -> dict[str, str]:
    env = {"PATH": "/run/bin:/usr/sbin:/usr/bin", "HOME": "/root", "SSL_CERT_FILE": "/state/ca.pem"}
    return env | {name: os.environ[name] for name in _PROXIES if network and name in os.environ}


def _files(network: bool) -> dict[str, tuple[int, str]]:
    """Return the mode and the text of each file that the launcher puts into the daemon's root."""
    texts = {
        "/etc/group": "root:x:0:\n",
        "/etc/hosts": "127.0.0.1 localhost\n::1 localhost\n",
        "/etc/passwd": "root:x:0:0:root:/root:/bin/sh\n",
        "/etc/resolv.conf": "",
        "/run/daemon.json": json.dumps(_SETTINGS),
        "/run/step.jq": _STEP_FILTER,
    }
    from_host = ("/etc/hosts", "/etc/resolv.conf") if network else ()
    for path in from_host:
        with suppress(OSError):
            lines = Path(path).read_text(errors="replace").splitlines(keepends=True)
            # A hosts file that blocks many domains would not fit into the launcher's argument.
            texts[path] = "".join(lines[:500])
    return {path: (0o644, text) for path, text in texts.items()} | {"/run/bin/runc": (0o755, _RUNC)}


def _host_certificates() -> bytes:
    known = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")
    for path in (ssl.get_default_verify_paths().cafile, *known):
        if path:
            with suppress(OSError):
                return Path(path).read_bytes()
    return b""
