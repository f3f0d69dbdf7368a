import time
from types import SimpleNamespace

import pytest

from services.fleet.api.access import Access, Role
from services.fleet.api.gates import SharedGate, Users
from services.fleet.api.routes import RequestError
from services.lib.runtime import tasks
from services.lib.transport.peer import Peer

CA, RETIRED = "prod cluster CA 0123abcd", "prod cluster CA 99999999"
ROLES = {"root": Role.ADMIN, "machine:a": Role.VIEWER, "user:ann": Role.OPERATOR}


def admit(name, issuer, role, access=Access):
    async def role_of(peer):
        return ROLES.get(peer.common_name, Role.NONE)

    def date(offset):
        return time.strftime("%b %d %H:%M:%S %Y GMT", time.gmtime(time.time() + offset))

    users = Users()
    users.role_of = role_of
    names = {"subject": ((("commonName", name),),), "issuer": ((("commonName", issuer),),)}
    peer = Peer("10.0.0.9:1", True, names | {"notBefore": date(-3600), "notAfter": date(3600)})
    request = SimpleNamespace(peer=peer, header=lambda _: "")
    try:
        return tasks.run(SharedGate(users, access, lambda: [CA]).admit(request, role)).role
    except RequestError as error:
        return error.status


@pytest.mark.parametrize(
    ("name", "issuer", "expected"),
    [
        ("root", CA, Role.ADMIN),
        ("user:ann", CA, Role.OPERATOR),
        ("machine:a", CA, 403),
        ("user:revoked", CA, 401),
        ("etcd-peer", CA, 401),
        ("root", RETIRED, 401),
        ("machine:a", "an earlier CA of the owner", 401),
        ("deploy", "another CA", Role.ADMIN),
    ],
)
def test_a_further_socket_gives_no_more_than_the_clusters_port(name, issuer, expected):
    assert admit(name, issuer, Role.OPERATOR) == expected


def test_the_access_file_still_limits_a_further_socket():
    assert admit("root", CA, Role.OPERATOR, lambda: Access(Role.VIEWER)) == 403


def test_a_rule_that_anyone_exceeds_is_named():
    (warning,) = Access(Role.ADMIN, {"ann": Role.VIEWER}).warnings(in_cluster=False)
    assert "ann to viewer, but anyone is admin" in warning
