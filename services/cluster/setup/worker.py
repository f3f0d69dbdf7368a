"""Turning a machine into a worker, with a join token."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import certificates, joining
from services.cluster.ca.token import Token
from services.cluster.setup import discovery
from services.cluster.setup.etcd_api import Etcd, MembershipError
from services.cluster.setup.member import NotYetError
from services.lib import files
from services.lib.certificates import pki
from services.lib.machine.identity import CLIENT_PORT, PATHS, Identity, Paths


def join(token: Token, machine_id: str, paths: Paths = PATHS) -> tuple[Identity, bool]:
    """Make one attempt to join. Raises StrakeError or OSError.

    Return the identity, and whether the cluster has a container network. The key is stored first,
    so that the next attempt can repeat a request whose response was lost.
    """
    if token.discovery:
        token = replace(token, members=discovery.members(token.discovery))
        if not token.members:
            raise NotYetError("no member has registered for discovery")
    key = certificates.ensure_key(paths)
    admission = joining.join(token, machine_id, key.encode(), pki.public_key(key))
    files.write(paths.ca, admission.bundle.encode(), mode=0o644)
    files.write(paths.certificate, admission.certificate.encode(), mode=0o644)
    files.write(paths.origin, token.ca_fingerprint.encode(), mode=0o644)
    settings = admission.settings
    identity = Identity(
        name=settings["name"],
        role="worker",
        members=tuple(admission.members),
        certificate_lifetime=int(settings["certificate_lifetime"]),
        metadata=dict(settings.get("metadata", {})),
        paths=paths,
    )
    identity.save()
    return identity, bool(settings.get("network"))


def confirm(own: Identity) -> None:
    """Raise NotYetError unless a worker can reach etcd, without which it gets no units."""
    for host in own.members:
        with suppress(MembershipError):
            return Etcd(host, own.paths).check_client_port()
    raise NotYetError(
        f"the cluster has admitted it, but etcd does not answer on {', '.join(own.members)}",
        f"check that it can reach their port {CLIENT_PORT}",
    )
