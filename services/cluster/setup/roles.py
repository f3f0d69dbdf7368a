"""A machine's part in its promotion or demotion. See `ca.roles` for the members' part.

Each function can be repeated after an interruption, and raises StrakeError or OSError.

An administrator's order takes effect when the machine accepts it through a member's API. A future
member gets a seed in response, with the cluster's settings and the CA's key.
"""

from __future__ import annotations

from dataclasses import replace

from services.cluster.ca import joining, signing
from services.cluster.ca.joining import Admission, JoinError
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup import calls, markers, member, system
from services.cluster.setup.markers import Stage
from services.fleet.client.errors import ApiError
from services.lib import files
from services.lib.certificates import pki
from services.lib.errors import StrakeError
from services.lib.machine.identity import MACHINE_PREFIX, Identity

_GONE = 410
"""The HTTP status for a withdrawn order."""
_IS_MEMBER = 400
"""The HTTP status for a member that asks for a certificate."""


class Withdrawn(StrakeError):
    """The order has expired, or the cluster cannot carry it out."""


def promote(own: Identity, machine_id: str, now: float) -> Identity:
    """Turn a worker into a member, except that it has yet to join etcd's cluster."""
    seed = MemberSeed.decode(_accept(own, machine_id)["seed"])
    paths = own.paths
    system.set_aside_etcd_data()
    address = member.own_address(seed.subnet, seed.members)
    promoted = replace(member.prepare(seed, address, machine_id, now, paths), metadata=own.metadata)
    # The first marker says that the machine's provisioning config no longer describes its role.
    # `Stage.AGAIN` says that the cluster knows the machine already, so fleetd runs during the join.
    markers.OVERRIDES_SEED.set(paths)
    markers.JOINING.set(paths, Stage.AGAIN)
    system.enable("etcd.service")
    promoted.save()
    return promoted


def demote(own: Identity, machine_id: str) -> Identity:
    """Turn a member into a worker, and delete what only members may have."""
    paths = own.paths
    if own.is_member:
        # An interrupted attempt may have accepted the order already. To find out, ask for a
        # worker's certificate. The members refuse with `_IS_MEMBER` if they still count this
        # machine as a member, and only then does it accept the order and ask again.
        try:
            admission = _renew(own, machine_id)
        except JoinError as error:
            if error.status != _IS_MEMBER:
                raise
            _accept(own, machine_id)
            admission = _renew(own, machine_id)
        markers.OVERRIDES_SEED.set(paths)
        files.write(paths.ca, admission.bundle.encode(), mode=0o644)
        files.write(paths.certificate, admission.certificate.encode(), mode=0o644)
        members = tuple(host for host in admission.members if host != own.address)
        own = replace(own, role="worker", address="", members=members)
        own.save()
    system.retire_etcd(paths)
    return own


def _renew(own: Identity, machine_id: str) -> Admission:
    key = own.paths.key.read_bytes()
    bundle = own.paths.ca.read_text()
    others = [host for host in own.members if host != own.address]
    return joining.renew(others, MACHINE_PREFIX + machine_id, key, bundle, signing.successor)


def _accept(own: Identity, machine_id: str) -> dict[str, str]:
    request = {"publicKey": pki.public_key(own.paths.key.read_text())}
    try:
        with calls.other_members(own) as client:
            return calls.call(client, "POST", f"machines/{machine_id}/role/accept", request)
    except ApiError as error:
        if error.code == _GONE:
            raise Withdrawn(error.message) from error
        raise
