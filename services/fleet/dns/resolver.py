"""Making the host and its containers ask fleetd for the cluster's names, and for nothing else.

systemd-resolved routes a domain to a server only through a network interface, so there is one for
that purpose alone. Containers on a bridge cannot reach resolved, and their engines give them its
upstream servers instead. Their queries to those servers are therefore redirected to resolved. All
of this outlasts fleetd and ends with a reboot.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from services.fleet.dns import server
from services.fleet.dns.inotify import Watcher
from services.lib import files, proc

NAME = "fleet-dns"
"""The name of the interface, and of the nftables table."""
ADDRESS = "169.254.53.53"
"""The interface's address, at which resolved listens for containers."""
_BRIDGES = ("podman*", "docker0", "br-*")
_ENGINE_DEFAULTS = ("8.8.8.8", "8.8.4.4")
"""The servers that podman and Docker Engine give to a container if the host has none."""
_STUB = "127.0.0.53"
_NAMESERVER = re.compile(r"^nameserver[ \t]+(\d+\.\d+\.\d+\.\d+)\s*$", re.MULTILINE | re.ASCII)
_SEARCH = re.compile(r"^search[ \t]+(.*)", re.MULTILINE)
_MAX_NAME_CHARS = 253
_HOST_CONF, _UPSTREAM_CONF = Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf")
_STUB_CONF = _UPSTREAM_CONF.with_name("stub-resolv.conf")
_DROP_IN = Path(f"/run/systemd/resolved.conf.d/{NAME}.conf")
_INTERFACE = Path("/sys/class/net", NAME)
_ACCEPT = "INPUT", "--destination", ADDRESS, "--jump", "ACCEPT"
_TIMEOUT_S = 60.0


def routed_domains(domain: str, upstream_conf: str) -> list[str]:
    """Return the routing domains for resolved.

    A client that gets no address tries again with each search domain appended, so those names are
    routed too. That is not safe for a single label: `prod.example.com` may well exist.
    """
    searched = " ".join(_SEARCH.findall(upstream_conf)).split() if "." in domain else []
    appended = (f"{domain}.{suffix}" for suffix in searched if suffix != ".")
    return [f"~{name}" for name in (domain, *appended) if len(name) <= _MAX_NAME_CHARS]


def upstream_servers(host_conf: str, upstream_conf: str) -> list[str]:
    """Return the servers whose queries to redirect, or none if the host bypasses resolved."""
    if _NAMESERVER.findall(host_conf) != [_STUB]:
        return []
    found = [
        server for server in _NAMESERVER.findall(upstream_conf) if not server.startswith("127.")
    ]
    return found or list(_ENGINE_DEFAULTS)


def rules(servers: Sequence[str]) -> str:
    """Return the nftables script that replaces the table."""
    redirections = "".join(
        f'    iifname "{bridge}" ip daddr {{ {", ".join(servers)} }}'
        f" meta l4proto {{ tcp, udp }} th dport 53 dnat to {ADDRESS}:{server.PORT}\n"
        for bridge in (_BRIDGES if servers else ())
    )
    return f"""\
add table ip {NAME}
delete table ip {NAME}
table ip {NAME} {{
  chain prerouting {{
    type nat hook prerouting priority dstnat - 10
{redirections}  }}
  chain input {{
    type filter hook input priority filter - 10
    ip daddr {ADDRESS} ct status dnat accept
    ip daddr {ADDRESS} iifname != "lo" drop
  }}
}}
"""


async def maintain(domain: str, applied: asyncio.Event) -> None:
    """Set everything up, and follow the host's settings until cancelled. Raises StrakeError."""
    changed, routed, redirected = asyncio.Event(), None, None
    await _add_interface()
    await _listen_for_containers()
    with closing(Watcher(changed)) as watcher:
        while True:
            changed.clear()
            watcher.watch((_HOST_CONF, _STUB_CONF, _UPSTREAM_CONF))
            host_conf, upstream_conf = _read(_HOST_CONF), _read(_UPSTREAM_CONF)
            if (domains := routed_domains(domain, upstream_conf)) != routed:
                await _run("resolvectl", "domain", NAME, *domains)
            if (servers := upstream_servers(host_conf, upstream_conf)) != redirected:
                await _run("nft", "--file", "-", stdin=rules(servers))
            routed, redirected = domains, servers
            applied.set()
            await changed.wait()


async def undo() -> None:
    """Remove what an earlier process has set up. Raises StrakeError."""
    if _INTERFACE.exists():
        await _run("nft", f"add table ip {NAME}; delete table ip {NAME}")
        await _run("iptables", "--delete", *_ACCEPT, check=False)
        _DROP_IN.unlink(missing_ok=True)
        await _run("systemctl", "try-reload-or-restart", "systemd-resolved.service")
        await _run("ip", "link", "delete", NAME)


async def _add_interface() -> None:
    if not _INTERFACE.exists():
        # An ifb device drops all packets, like a dummy, but more kernels have it.
        await _run("ip", "link", "add", NAME, "type", "ifb")
        await _run("ip", "link", "set", NAME, "addrgenmode", "none", check=False)
    # resolved ignores an interface whose addresses all have link scope.
    await _run("ip", "address", "replace", f"{ADDRESS}/32", "dev", NAME, "scope", "site")
    await _run("ip", "link", "set", NAME, "up")
    for setting in ("default-route", "dnssec", "dnsovertls"):
        await _run("resolvectl", setting, NAME, "no")
    await _run("resolvectl", "dns", NAME, f"{server.ADDRESS}:{server.PORT}")


async def _listen_for_containers() -> None:
    if not _DROP_IN.exists():
        await _run("nft", "--file", "-", stdin=rules(()))  # Never listen without the filter.
        _DROP_IN.parent.mkdir(exist_ok=True)
        text = f"[Resolve]\nDNSStubListenerExtra={ADDRESS}:{server.PORT}\n"
        files.write(_DROP_IN, text.encode(), mode=0o644)
        try:
            await _run("systemctl", "reload", "systemd-resolved.service")
        except BaseException:
            _DROP_IN.unlink()
            raise
    # The redirection turns forwarded packets into input, which the owner's firewall may drop.
    has_firewall = await _run("nft", "list", "chain", "ip", "filter", "INPUT", check=False)
    if has_firewall and not await _run("iptables", "--check", *_ACCEPT, check=False):
        await _run("iptables", "--insert", *_ACCEPT)


def _read(path: Path) -> str:
    with suppress(OSError):
        return path.read_text(errors="replace")
    return ""


async def _run(*argv: str, stdin: str = "", check: bool = True) -> bool:
    """Run a program, and return whether it has succeeded."""
    run = partial(proc.run, argv, stdin=stdin.encode(), check=check, timeout=_TIMEOUT_S)
    return not (await asyncio.to_thread(run)).returncode
