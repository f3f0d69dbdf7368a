"""What a worker may do in etcd. Members are root there, and nobody else has any access.

A worker's etcd user has two roles. The role `worker` has the permissions of `shared`, and a role
for this one machine has those of `own`. For every other change, the worker asks a member; see
`services.fleet.registry.delegation`.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

Kind = Literal["READ", "WRITE", "READWRITE"]

_SHARED_READS = (
    "version",
    "units/",
    "machines/",
    "changed/",
    "holder/",
    "kept/",
    "services",
    "cluster/trust",
)
_OWN_READS = (
    "placed/{}/",
    "states/{}/",
    "seen/{}",
    "asked/{}/",
    "cluster/status/{}",
    "config/target/{}",
    "config/status/{}",
    "config/live/{}",
)
"""`{}` is the machine ID. Here and in `_SHARED_READS`, each name is a prefix of keys, and is
appended to the prefix of fleet's registry."""
_OWN_WRITES = (
    "machines/{}",
    "states/{}/",
    "seen/{}",
    "cluster/status/{}",
    "config/status/{}",
    "config/live/{}",
)
"""A name that ends in `/` is a prefix, and the others are single keys. If `machines/ID` were a
prefix, a worker could register further machines, such as `machines/ID2`."""
_REBOOT_LOCK = "/coreos.com/updateengine/rebootlock/"
"""The keys of the lock that a machine takes before it reboots for an update."""
_NETWORK = "/coreos.com/network/"


class Permission(NamedTuple):
    """A permission of an etcd role. An empty `range_end` means the single key."""

    kind: Kind
    key: bytes
    range_end: bytes = b""


def under(kind: Kind, prefix: str) -> Permission:
    """Return a permission for all keys that start with `prefix`, which must not be empty."""
    start = prefix.encode()
    end = start[:-1] + bytes((start[-1] + 1,))  # The first key after those with the prefix.
    return Permission(kind, start, end)


def shared(prefix: str) -> list[Permission]:
    """Return the permissions of every worker. `prefix` is the registry's."""
    return [
        *(under("READ", prefix + name) for name in _SHARED_READS),
        under("READWRITE", _REBOOT_LOCK),
        under("READ", _NETWORK),
    ]


def own(prefix: str, machine_id: str) -> list[Permission]:
    """Return the permissions that only the worker `machine_id` has."""
    # etcd stores one permission per range of keys. `states/ID/` is the same range in both lists,
    # so it gets only READWRITE. `seen/ID` is a prefix for reading but a single key for writing, so
    # it gets both permissions.
    reads = [prefix + name.format(machine_id) for name in _OWN_READS]
    writes = [prefix + name.format(machine_id) for name in _OWN_WRITES]
    written_prefixes = [key for key in writes if key.endswith("/")]
    return [
        *(under("READ", key) for key in reads if key not in written_prefixes),
        *(
            under("READWRITE", key) if key.endswith("/") else Permission("READWRITE", key.encode())
            for key in writes
        ),
    ]
