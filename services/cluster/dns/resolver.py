"""Making the host and its containers ask fleetd for the cluster's names, and for nothing else.

systemd-resolved routes a domain to a server only through a network interface. So this module adds
the interface `fleet-dns`, which has no other purpose.

Containers on a bridge cannot reach resolved, so podman and Docker give them the host's upstream DNS
servers instead. Those servers do not know the cluster's names. So nftables redirects the
containers' queries for those servers to resolved.

All of this stays in place when fleetd stops, and ends with a reboot.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from services.cluster.dns import server
from services.cluster.dns.inotify import Watcher
from services.cluster.flannel import monitor
from services.lib import files, proc
from services.lib.systemd import systemctl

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
_HOST_CONF = Path("/etc/resolv.conf")
_UPSTREAM_CONF = Path("/run/systemd/resolve/resolv.conf")
_STUB_CONF = _UPSTREAM_CONF.with_name("stub-resolv.conf")
_DROP_IN = Path(f"/run/systemd/resolved.conf.d/{NAME}.conf")
_INTERFACE = Path("/sys/class/net", NAME)
_ACCEPT = "INPUT", "--destination", ADDRESS, "--jump", "ACCEPT"
_TIMEOUT_S = 60.0
_PAUSE_S = 0.1
"""The pause before each further pass, in which changes accumulate."""


def routed_domains(domain: str, upstream_conf: str) -> list[str]:
    """Return the domains that resolved routes to fleetd, such as `~cluster.internal`.

    A client that gets no address tries again with each search domain appended. With the search
    domain `example.com`, it asks for `db.cluster.internal.example.com`. So
    `cluster.internal.example.com` is routed to fleetd too, and such queries do not leave the
    machine. This is not done if `domain` is a single label, such as `prod`, because
    `prod.example.com` may be a real domain.
    """
    searched = " ".join(_SEARCH.findall(upstream_conf)).split() if "." in domain else []
    appended = (f"{domain}.{suffix}" for suffix in searched if suffix != ".")
    return [f"~{name}" for name in (domain, *appended) if len(name) <= _MAX_NAME_CHARS]


def upstream_servers(host_conf: str, upstream_conf: str, earlier: Sequence[str] = ()) -> list[str]:
    """Return the DNS servers that containers use, whose queries are redirected to resolved.

    `host_conf` is the text of /etc/resolv.conf, and `upstream_conf` that of resolved's list of
    upstream servers. If the host itself does not use resolved, nothing is redirected. The result
    includes the `earlier` servers, because a container keeps the servers that it started with.
    """
    if _NAMESERVER.findall(host_conf) != [_STUB]:
        return []
    upstream = [
        server for server in _NAMESERVER.findall(upstream_conf) if not server.startswith("127.")
    ]
    return list(dict.fromkeys((*earlier, *(upstream or _ENGINE_DEFAULTS))))


def rules(servers: Sequence[str]) -> str:
    """Return the nftables script that replaces the table.

    The table is added before it is deleted, so that the deletion cannot fail. `prerouting`
    redirects the containers' queries for `servers` to `ADDRESS`. `input` lets only those queries
    and the host itself reach `ADDRESS`, so that resolved does not answer other machines.
    """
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


def concerns_firewall(message: bytes) -> bool:
    """Return whether a change of nftables names the table, or iptables' INPUT chain."""
    return NAME.encode() in message or (b"filter\0" in message and b"INPUT\0" in message)


async def maintain(domain: str, path: Path, applied: asyncio.Event) -> None:
    """Set everything up, and follow the host's settings until cancelled. Raises StrakeError.

    `path` keeps the redirected servers for the next process, in the format of resolv.conf.
    `applied` is set once everything has been set up.
    """
    changed = asyncio.Event()
    routed = None
    loaded = None
    servers = _NAMESERVER.findall(_read(path))
    await _add_interface()
    await _listen_for_containers()
    with (
        closing(Watcher(changed)) as watcher,
        monitor.watching_firewall(concerns_firewall, changed.set),
    ):
        while True:
            changed.clear()
            watcher.watch((_HOST_CONF, _STUB_CONF, _UPSTREAM_CONF))
            host_conf = _read(_HOST_CONF)
            upstream_conf = _read(_UPSTREAM_CONF)
            domains = routed_domains(domain, upstream_conf)
            if domains != routed:
                await _run("resolvectl", "domain", NAME, *domains)
                routed = domains
            servers = upstream_servers(host_conf, upstream_conf, servers)
            # Load the rules again if the servers have changed, or somebody has changed the table.
            if (servers, await _listed_table()) != loaded:
                await _run("nft", "--file", "-", stdin=rules(servers))
                loaded = servers, await _listed_table()
                text = "".join(f"nameserver {address}\n" for address in servers)
                with suppress(OSError):  # The next process then knows only the present servers.
                    files.write(path, text.encode(), mode=0o644)
            await _pass_iptables()
            applied.set()
            await changed.wait()
            await asyncio.sleep(_PAUSE_S)


async def undo() -> None:
    """Remove what an earlier process has set up. Raises StrakeError."""
    if _INTERFACE.exists():
        await _run("nft", f"add table ip {NAME}; delete table ip {NAME}")
        await _run("iptables", "--delete", *_ACCEPT, check=False)
        _DROP_IN.unlink(missing_ok=True)
        await _tell_resolved("try-reload-or-restart")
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
            await _tell_resolved("reload")
        except BaseException:
            _DROP_IN.unlink()
            raise


async def _pass_iptables() -> None:
    """Accept the redirected queries in iptables' INPUT chain, if the machine has that chain.

    A container's query to an upstream server would be forwarded. Once it is redirected to this
    machine, it passes the INPUT chain instead, where the owner's firewall may drop it.
    """
    chain = await _run("nft", "list", "chain", "ip", "filter", "INPUT", check=False)
    if chain.returncode != 0:
        return
    rule = await _run("iptables", "--check", *_ACCEPT, check=False)
    if rule.returncode != 0:
        await _run("iptables", "--insert", *_ACCEPT)


async def _listed_table() -> str:
    return (await _run("nft", "list", "table", "ip", NAME, check=False)).text


def _read(path: Path) -> str:
    with suppress(OSError):
        return path.read_text(errors="replace")
    return ""


async def _run(*argv: str, stdin: str = "", check: bool = True) -> proc.Completed:
    run = partial(proc.run, argv, stdin=stdin.encode(), check=check, timeout=_TIMEOUT_S)
    return await asyncio.to_thread(run)


async def _tell_resolved(verb: str) -> None:
    await asyncio.to_thread(systemctl.run, verb, "systemd-resolved.service", timeout=_TIMEOUT_S)
