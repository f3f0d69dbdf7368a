"""Local etcd clusters of real processes, for fault injection, tests and benchmarks.

A member runs either our server or upstream etcd. Both take the same flags.
"""

import os
import signal
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path

from tests.harness import ports
from tests.harness.scenario import ScenarioError, expect, wait_until
from tools.buildsystem.interpreter import same_python

_POLL = 0.02
_SET_PTRACER = """\
import ctypes, os, sys
PR_SET_PTRACER = 0x59616D61
ctypes.CDLL(None).prctl(PR_SET_PTRACER, ctypes.c_ulong(os.getppid()), 0, 0, 0)
os.execv(sys.argv[1], sys.argv[1:])
"""


@dataclass(frozen=True, slots=True)
class Program:
    """An etcd implementation: the command that starts it, without flags, and its environment."""

    name: str
    argv: tuple[str, ...]
    env: Mapping[str, str] = field(default_factory=dict)
    is_upstream: bool = False


def our_server() -> Program:
    """Return this repository's server, run with the current Python interpreter."""
    env = {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    return Program("strake", (*same_python(), "-m", "services.etcd.server"), env)


def traceable(program: Program) -> Program:
    """Wrap `program` so that a strace started by this process can attach to it.

    Yama, which Ubuntu and Arch enable, otherwise allows only ancestors to attach.
    """
    return replace(program, argv=(sys.executable, "-c", _SET_PTRACER, *program.argv))


def from_work_tree() -> Program:
    """Return our server as `./strake run` starts it, with the generated modules available."""
    program = our_server()
    argv = (*same_python(), "-m", "cli", "run", "etcd")
    return Program(
        "strake",
        argv,
        {**program.env, **_inherited_env("HOME", "XDG_CACHE_HOME", "STRAKE_COMPILED")},
    )


def from_checkout(root: Path) -> Program:
    """Return the server of another checkout, for example an older version."""
    env = _inherited_env("HOME", "XDG_CACHE_HOME", "STRAKE_COMPILED", "PATH")
    return Program("other checkout", (str(root / "strake"), "run", "etcd"), env)


def prepare(program: Program) -> None:
    """Let a server install packages and compile, which takes minutes at its first use.

    It skips that for `--version`, but not for a flag that it then rejects.
    """
    env = {"PATH": os.defpath, **program.env}
    subprocess.run([*program.argv, "--no-such-flag"], capture_output=True, env=env, check=False)


def _inherited_env(*names: str) -> dict[str, str]:
    return {name: os.environ[name] for name in names if name in os.environ}


def upstream(tree: Path) -> Program:
    """Return upstream etcd from the tools tree of the locked package set `peers`."""
    return Program("etcd", (str(tree / "usr/bin/etcd"),), is_upstream=True)


@dataclass(slots=True)
class Member:
    """A cluster member: its process, its ports and its data directory."""

    name: str
    directory: Path
    client_port: int
    peer_port: int
    host: str = "127.0.0.1"
    prefix: tuple[str, ...] = ()
    """A command prefix, for example `nsenter` to enter a network namespace."""
    scheme: str = "http"
    peer_scheme: str = "http"
    process: subprocess.Popen[bytes] | None = None
    program: Program | None = None
    """What this member runs instead of the cluster's program."""

    @property
    def endpoint(self) -> str:
        """`host:port` for clients."""
        return f"{self.host}:{self.client_port}"

    @property
    def client_url(self) -> str:
        """The URL that clients connect to."""
        return f"{self.scheme}://{self.endpoint}"

    @property
    def peer_url(self) -> str:
        """The URL that other members connect to."""
        return f"{self.peer_scheme}://{self.host}:{self.peer_port}"

    @property
    def data_dir(self) -> Path:
        """The value of `--data-dir`."""
        return self.directory / self.name

    @property
    def log(self) -> Path:
        """The file that receives the process's stdout and stderr."""
        return self.directory / f"{self.name}.log"

    @property
    def alive(self) -> bool:
        """Whether the process is running."""
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        """The PID of the process. Raises `ScenarioError` if the member is not running."""
        if self.process is None or not self.alive:
            raise ScenarioError(f"member {self.name} is not running", f"see {self.log}")
        return self.process.pid

    def flags(self, initial_cluster: str, state: str = "new") -> list[str]:
        """Return the flags that set this member's name, data directory, URLs and cluster."""
        return [
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={self.client_url}",
            f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={initial_cluster}",
            f"--initial-cluster-state={state}",
        ]

    def signal(self, signum: signal.Signals) -> None:
        """Send a signal to the process if it is running."""
        if self.process is not None and self.alive:
            self.process.send_signal(signum)

    def kill(self) -> None:
        """Kill the process with SIGKILL and wait for it to exit."""
        self.signal(signal.SIGKILL)
        self.wait()

    def stop(self, timeout: float = 20.0) -> int:
        """Send SIGTERM, then `wait` for the process and return its exit status."""
        self.signal(signal.SIGTERM)
        return self.wait(timeout)

    def wait(self, timeout: float = 20.0) -> int:
        """Wait for the process to exit, and return its exit status.

        Raises:
            ScenarioError: the process did not exit within `timeout` seconds, and was killed.
        """
        if self.process is None:
            return 0
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise ScenarioError(f"member {self.name} did not exit", f"see {self.log}") from None


class LocalCluster:
    """A local cluster. As a context manager, it starts all members and kills them on exit."""

    def __init__(
        self,
        program: Program,
        directory: Path,
        size: int = 3,
        extra: Sequence[str] = (),
        certificate: Path | None = None,
        peer_scheme: str = "http",
    ) -> None:
        """Create the members without starting them. `extra` are flags for every member.

        With `certificate`, the client URLs use HTTPS, and `extra` must pass the same certificate.
        """
        self.certificate = certificate.read_bytes() if certificate is not None else b""
        self.program = program
        self.directory = directory
        self.extra = list(extra)
        directory.mkdir(parents=True, exist_ok=True)
        self._peer_scheme = peer_scheme
        self.members = [self._member(f"n{index}") for index in range(1, size + 1)]

    def _member(self, name: str) -> Member:
        return Member(
            name,
            self.directory,
            ports.reserve_one(),
            ports.reserve_one(),
            scheme="https" if self.certificate else "http",
            peer_scheme=self._peer_scheme,
        )

    def __enter__(self) -> LocalCluster:
        with ExitStack() as on_failure:
            on_failure.push(self)
            for member in self.members:
                self.start(member)
            on_failure.pop_all()
        return self

    def __exit__(self, *exc: object) -> None:
        for member in self.members:
            member.signal(signal.SIGCONT)
            member.kill()

    @property
    def initial_cluster(self) -> str:
        """The value of `--initial-cluster`."""
        return ",".join(f"{m.name}={m.peer_url}" for m in self.members)

    @property
    def endpoints(self) -> list[str]:
        """The client endpoints of all members."""
        return [member.endpoint for member in self.members]

    def start(self, member: Member, *more: str, state: str = "new") -> None:
        """Start or restart a member, with `more` as additional flags."""
        program = member.program or self.program
        argv = [*member.prefix, *program.argv, *member.flags(self.initial_cluster, state)]
        env = {"PATH": os.defpath, "HOME": str(self.directory), **program.env}
        with member.log.open("ab") as log:
            member.process = subprocess.Popen(
                [*argv, *self.extra, *more], stdout=log, stderr=log, env=env
            )

    def wait_healthy(self, timeout: float = 120.0) -> None:
        """Wait until every started member is healthy.

        Raises:
            ScenarioError: a member exited, or the timeout passed.
        """
        for member in self.members:
            if member.process is not None:
                wait_healthy(member, timeout)


def wait_healthy(member: Member, timeout: float = 120.0) -> None:
    """Wait until a member serves linearizable reads.

    Raises:
        ScenarioError: the member exited, or the timeout passed.
    """

    def is_healthy() -> bool:
        expect(member.alive, f"member {member.name} has exited", f"see {member.log}")
        return healthy(member)

    event = f"member {member.name} is healthy"
    wait_until(is_healthy, event, timeout, interval=_POLL, explain=lambda: f"see {member.log}")


def healthy(member: Member) -> bool:
    """Return whether the member's `/health` endpoint reports it as healthy."""
    try:
        # This is only a health check, so the certificate is not verified.
        context = ssl._create_unverified_context() if member.scheme == "https" else None
        url = f"{member.client_url}/health"
        with urllib.request.urlopen(url, timeout=2, context=context) as response:
            return b'"true"' in response.read()
    except urllib.error.URLError, OSError:
        return False
