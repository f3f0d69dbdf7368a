"""A network namespace for each member, connected by a bridge, for network partitions.

The test process first moves into a new network namespace, so the host's network is not modified.
This requires root. Without root, the members use the loopback interface, and no partitions are
injected.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tests.faults.processes import Member
from tests.harness.scenario import ScenarioError

_CLONE_NEWNET = 0x40000000
_SUBNET = "10.99.0"


def available() -> bool:
    """Return whether this process can create network namespaces and bridges."""
    probe = ["unshare", "--net", "ip", "link", "add", "br0", "type", "bridge"]
    try:
        return subprocess.run(probe, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


def address(index: int) -> str:
    """Return the IP address of the member with a number, counted from 1."""
    return f"{_SUBNET}.{10 + index}"


def _ip(*arguments: str, inside: int = 0) -> None:
    prefix = ["nsenter", "-t", str(inside), "-n", "--"] if inside else []
    done = subprocess.run([*prefix, "ip", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise ScenarioError(f"ip {' '.join(arguments)}: {done.stderr.strip()}")


@contextmanager
def per_member(members: Sequence[Member]) -> Iterator[None]:
    """Give each member a network namespace and an IP address. Call this before starting threads.

    Raises:
        ScenarioError: a namespace or an interface cannot be created.
    """
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) != 0:
        raise ScenarioError(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    _ip("link", "set", "lo", "up")
    _ip("link", "add", "br0", "type", "bridge")
    _ip("addr", "add", f"{_SUBNET}.1/24", "dev", "br0")
    _ip("link", "set", "br0", "up")
    holders: list[subprocess.Popen[bytes]] = []
    try:
        for index, member in enumerate(members, 1):
            holder = _holder()
            holders.append(holder)
            _connect(member, index, holder.pid)
        yield
    finally:
        for holder in holders:
            holder.kill()
            holder.wait()


def _holder() -> subprocess.Popen[bytes]:
    """Start a process that keeps a new network namespace alive."""
    holder = subprocess.Popen(
        ["unshare", "--net", "sh", "-c", "echo; exec sleep 1000000"], stdout=subprocess.PIPE
    )
    assert holder.stdout is not None
    holder.stdout.readline()  # wait until the process has entered the namespace
    return holder


def _connect(member: Member, index: int, pid: int) -> None:
    outer = f"m{index}"
    _ip("link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", str(pid))
    _ip("link", "set", outer, "master", "br0")
    _ip("link", "set", outer, "up")
    member.host = address(index)
    _ip("addr", "add", f"{member.host}/24", "dev", "eth0", inside=pid)
    _ip("link", "set", "lo", "up", inside=pid)
    _ip("link", "set", "eth0", "up", inside=pid)
    _ip("route", "add", "default", "via", f"{_SUBNET}.1", inside=pid)
    member.prefix = ("nsenter", "-t", str(pid), "-n", "--")
