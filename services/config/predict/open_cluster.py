"""Finds the configs of a cluster whose etcd asks for no credentials."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from services.config.notice import Notice
from services.config.predict import settings
from services.config.predict.setup import ProvisionedMachine
from services.lib.machine import identity

_SECURE = tuple(map(str, (identity.MEMBER_SEED, identity.WORKER_SEED, identity.PATHS.settings)))
"""A machine that has any of these files belongs to a secure cluster, or will join one."""
_URL = re.compile(r"(https?)://(\[[^\]]*\]|[^:/,\s\"']*)")
_LOOPBACK = re.compile(r"localhost|127\.[\d.]+|\[::1\]")
_FLAG = re.compile(r"\s--?([a-z-]+)(?:[= ]+(?!-)(\S+))?")
_WAY_OUT = "create a secure cluster with `cluster init`, or close this one with `fleetctl secure`"


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield one warning if the config makes the machine part of an open cluster."""
    if any(map(setup.machine.stat, _SECURE)):
        return
    etcd = _settings("etcd.service", "ETCD_", setup)
    fleet = _settings("fleet.service", "FLEET_", setup)
    # If fleet logs in to etcd, assume that etcd requires a password from all its clients.
    has_password = "ETCD_USERNAME" in (fleet or {})
    for name, side in (("LISTEN_CLIENT_URLS", ""), ("ADDR", ""), ("LISTEN_PEER_URLS", "PEER_")):
        if etcd and _is_open(etcd, name, side, has_password=has_password):
            harm = "change its keys" if fleet is None else "run programs as root on every machine"
            text = f"the cluster is open: anybody who can reach etcd can {harm}: {_WAY_OUT}"
            yield Notice(text, settings.clues(f"ETCD_{name}"))
            return
    if fleet is not None and not fleet.keys() & {"ETCD_CERTFILE", "ETCD_USERNAME"}:
        text = (
            "the cluster is open: fleet uses etcd without credentials, so every local user can run"
            f" programs as root on every machine: {_WAY_OUT}"
        )
        yield Notice(text, ("fleet",))


def _is_open(etcd: Mapping[str, str], name: str, side: str, has_password: bool) -> bool:
    """Return whether a setting makes etcd listen for other hosts without asking who they are.

    `side` is the prefix of the listener's TLS settings: "PEER_" for peers, and "" for clients.
    """
    is_for_clients = side == ""
    if is_for_clients and (has_password or etcd.get("STRICT_CERT_AUTH") == "true"):
        return False
    wants_certificate = f"{side}TRUSTED_CA_FILE" in etcd or f"{side}CA_FILE" in etcd
    value = etcd.get(name, "")
    if name == "ADDR" and value:  # etcd 0.4 listens on all interfaces
        return not wants_certificate
    schemes = [scheme for scheme, host in _URL.findall(value) if not _LOOPBACK.fullmatch(host)]
    return any(scheme == "http" or not wants_certificate for scheme in schemes)


def _settings(unit: str, prefix: str, setup: ProvisionedMachine) -> dict[str, str] | None:
    """Return a service's settings without their prefix, or None if the config does not run it.

    Both `ETCD_CA_FILE=x` and the flag `--ca-file x` give {"CA_FILE": "x"}. The config may start the
    service by its socket, or by another name, such as etcd2.service or etcd-member.service.
    """
    stem = unit.removesuffix(".service")
    intent = setup.intent
    names = {unit, f"{stem}.socket", f"{stem}2.service", f"{stem}-member.service"}
    if not names & {*intent.enabled, *intent.started} or unit in intent.stopped:
        return None
    found = {
        name.removeprefix(prefix): value
        for name, value in settings.environment(unit, setup).items()
        if name.startswith(prefix) and value
    }
    for command in setup.units.values(unit, "Service", "ExecStart"):
        flags = _FLAG.findall(command)
        found |= {name.upper().replace("-", "_"): value or "true" for name, value in flags}
    return found
