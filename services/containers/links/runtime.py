"""The links of the containers on this host: installing the hook, changing links, probing them."""

from __future__ import annotations

import json
import os
import shutil
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from services.containers.links.hook import SCRIPT
from services.containers.model.link import (
    ANNOTATION,
    HOOK_DIRECTORY,
    Link,
    LinkError,
    compact,
    is_ipv4,
    parse_links,
)
from services.lib import files, proc
from services.lib.machine import podman

STATE = Path("/run/gear-links")
HOOKS = Path(HOOK_DIRECTORY)
"""The hook is copied here, so that links still work after a rollback to an OS without gear."""
_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_PACKAGES = {"nft": "nftables", "ip": "iproute2", "nsenter": "util-linux"}
_CONNECT_TIMEOUT_S = 2.0
_TIMEOUT_S = 120


class LinkState(NamedTuple):
    """A link, the `address:port` that it leads to, and why it is down. Both may be empty."""

    link: Link
    address: str
    problem: str

    def __str__(self) -> str:
        return f"{self.link}: down, {self.problem}" if self.problem else f"{self.link}: up"

    def to_json(self) -> dict[str, object]:
        """Return the link's fields with `Up`, `Address` and `Reason`."""
        state = {"Up": not self.problem, "Address": self.address, "Reason": self.problem}
        return {**self.link.to_json(), **state}


def check_host() -> None:
    """Raise LinkError if this host lacks a program that links need."""
    for program, package in _PACKAGES.items():
        if not shutil.which(program, path=_PATH):
            raise LinkError(f"links need the program {program}", f"install the package {package}")


def unknown_hosts(links: Sequence[Link], old: Sequence[Link] = ()) -> list[str]:
    """Return the host names that this host cannot resolve, apart from those in the `old` links."""
    accepted = {link.to_host for link in old}
    port_by_host = {link.to_host: link.to_port for link in links}
    return [
        host
        for host, port in port_by_host.items()
        if not (host in accepted or is_ipv4(host) or _resolves(host, port))
    ]


def prepare() -> None:
    """Install the hook, unless it is up to date. Raises LinkError and OSError."""
    check_host()
    script = HOOKS / "hook.sh"
    text_by_path = {script: SCRIPT}
    # The hook runs twice, because a container with its own user namespace gets its network
    # interface only after the first stage.
    for stage, verb in (("createRuntime", "create"), ("poststart", "started")):
        hook = {"path": "/bin/sh", "args": ["sh", str(script), verb], "timeout": _TIMEOUT_S}
        when = {"annotations": {f"^({ANNOTATION}|gear.container)$": "."}}
        document = {"version": "1.0.0", "hook": hook, "when": when, "stages": [stage]}
        text_by_path[HOOKS / f"gear-links-{verb}.json"] = json.dumps(document)
    HOOKS.mkdir(parents=True, exist_ok=True)
    for path, text in text_by_path.items():
        if not path.exists() or path.read_bytes() != text.encode():
            files.write(path, text.encode(), mode=0o644)


def attach(container: str, links: Sequence[Link]) -> None:
    """Replace the links of a podman container, if it is running. Open connections stay."""
    if running := _running(container):
        identifier, pid = running
        prepare()
        argv = ["sh", str(HOOKS / "hook.sh"), "attach", identifier, pid, compact(links)]
        try:
            proc.run(argv, timeout=_TIMEOUT_S)
        except proc.ProgramFailed as error:
            reason = error.tail.strip().partition("\n")[0]
            raise LinkError(f"cannot set the links of {container}: {reason}") from error


def probe(container: str, links: Sequence[Link]) -> list[LinkState]:
    """Connect to each link from inside a podman container's network, and say how that went."""
    if not links:
        return []
    running = _running(container)
    if not running:
        return [LinkState(link, "", "the container is not running") for link in links]
    from concurrent.futures import ThreadPoolExecutor

    identifier, pid = running
    # After a header, the hook's state file has a line for each link and the address it leads to,
    # such as `127.0.0.2:5432:db:5432 10.0.0.7:5432`.
    try:
        lines = (STATE / identifier).read_text().splitlines()[1:]
    except FileNotFoundError:
        lines = []
    addresses = dict(line.split() for line in lines)
    # The threads enter the container's namespace, and end with the pool.
    with ThreadPoolExecutor(min(len(links), 32)) as pool:
        return list(pool.map(lambda link: _probe(pid, link, addresses.get(link.compact)), links))


def annotated(container: str) -> tuple[Link, ...]:
    """Return the links with which a podman container was started."""
    template = f'--format={{{{index .Config.Annotations "{ANNOTATION}"}}}}'
    return parse_links(_inspect(container, template).split("+"))


def _inspect(container: str, template: str) -> str:
    words = ("container", "inspect", template, "--", container)
    return podman.run(*words, check=False, timeout=_TIMEOUT_S).text


def _resolves(host: str, port: int) -> bool:
    argv = ["sh", "-c", SCRIPT, "hook.sh", "resolve", host, str(port)]
    return bool(proc.run(argv, check=False, timeout=_TIMEOUT_S).text.strip())


def _running(container: str) -> tuple[str, str] | None:
    """Return the ID and the process ID of a container that is running."""
    words = _inspect(container, "--format={{.Id}} {{.State.Pid}}").split()
    if len(words) != 2:
        return None
    identifier, pid = words
    return None if pid == "0" else (identifier, pid)


def _probe(pid: str, link: Link, address: str | None) -> LinkState:
    """Connect to a link. `address` is its target in the hook's state file, or "-" if unresolved."""
    if address is None:
        return LinkState(link, "", "it is not set in the running container")
    if address == "-":
        return LinkState(link, "", f"the name {link.to_host} cannot be resolved")
    try:
        _enter_network(pid)
        with socket.socket() as sock:
            sock.settimeout(_CONNECT_TIMEOUT_S)
            sock.connect((link.from_host, link.from_port))
    except TimeoutError:
        return LinkState(link, address, f"{address} did not answer in {_CONNECT_TIMEOUT_S:g} s")
    except ConnectionRefusedError:
        return LinkState(link, address, f"{address} refused the connection")
    except OSError as error:
        return LinkState(link, address, f"cannot reach {address}: {str(error.strerror).lower()}")
    return LinkState(link, address, "")


def _enter_network(pid: str) -> None:
    """Move the calling thread into a process's network namespace."""
    with open(f"/proc/{pid}/ns/net", "rb") as namespace:
        os.setns(namespace)
