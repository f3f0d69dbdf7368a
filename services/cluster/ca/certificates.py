"""A machine's key, and the certificates that a member issues to itself."""

from __future__ import annotations

import grp
import os
from contextlib import suppress

from services.cluster.ca.issuer import ClusterCa
from services.fleet import interfaces
from services.lib import files
from services.lib.certificates import pki
from services.lib.machine.identity import ADMIN_NAME, Identity, Paths

_LOOPBACK = ("localhost", "127.0.0.1", "::1")


def ensure_key(paths: Paths) -> str:
    """Return the machine's private key, creating it and the directory if needed.

    Raises OSError.
    """
    with suppress(FileNotFoundError):
        return paths.key.read_text()
    paths.directory.mkdir(parents=True, exist_ok=True)
    key = pki.new_key()
    files.write(paths.key, key.encode(), mode=0o600)
    return key


def share_key_with_etcd(paths: Paths) -> None:
    """Let the group `etcd` read the machine's key. Raises OSError or KeyError."""
    os.chown(paths.key, -1, grp.getgrnam("etcd").gr_gid)
    paths.key.chmod(0o640)


def issue_own(identity: Identity, machine_id: str, now: float) -> None:
    """Issue and store a member's three certificates, for the addresses that it has now.

    Raises OSError or PkiError.

    The three have the same key. One is for etcd's connections between members, one makes this
    machine etcd's user `root`, and one names the machine itself, as a client and as a server.
    """
    paths = identity.paths
    lifetime = identity.certificate_lifetime
    authority = ClusterCa.decode(paths.authority.read_text())
    key = pki.public_key(ensure_key(paths))
    hosts = (identity.address, *interfaces.own_addresses(), *identity.extra_names, *_LOOPBACK)
    issued = {
        paths.peer_certificate: authority.issue_peer(key, hosts, now, lifetime),
        paths.root_certificate: authority.issue_user(key, ADMIN_NAME, now, lifetime),
        paths.certificate: authority.issue_member(key, machine_id, hosts, now, lifetime),
    }
    for path, certificate in issued.items():
        files.write(path, certificate.encode(), mode=0o644)
