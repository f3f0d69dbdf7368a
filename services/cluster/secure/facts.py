"""What the machines report before `fleetctl secure` changes anything. Both records travel as JSON.

`fleetctl secure` gives a running cluster TLS and authentication. It may be run again after an
interruption, so the facts also show how far an earlier attempt has got.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from services.lib.errors import StrakeError


class SecuringError(StrakeError):
    """The cluster cannot be secured, or a step has failed."""


@dataclass(frozen=True, slots=True)
class MachineFacts:
    machine_id: str
    origin: str = ""
    """The fingerprint of the CA from which the machine has its certificates, or "" without any."""
    runs_fleet: bool = True
    runs_engine: bool = True
    obstacle: str = ""
    """Why this machine's etcd cannot be given the settings of a secure cluster, or ""."""
    is_closed: bool = False
    """Whether its etcd runs with the final settings, and so requires certificates."""
    etcd_id: str = ""


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    members: Mapping[str, str]
    """The host in each etcd member's peer URL, by member ID."""
    machines: Mapping[str, str]
    """The address of each machine that fleet lists, by machine ID."""
    has_auth: bool = False
    """Whether etcd's authentication is enabled."""
    learners: Sequence[str] = ()
    absent: Sequence[str] = ()
    """The IDs of the machines that were once in the cluster, but are not now."""
    held: Mapping[str, str] = field(default_factory=dict)
    """By machine ID, one of the units of each machine that is down but still owns units."""
    prefixes: Sequence[str] = ()
    """The top-level directories of applications' etcd keys, such as /app/, that have no grant yet.

    Once the cluster is secure, workers can use such a directory only after it has been granted.
    """
