"""The values that the leader and a machine exchange, and the protocol that they follow.

1. Whenever a machine gets a new etcd lease, it writes its status and its `live` key. That key is
   attached to the lease, and so tells the leader that the machine is up.
2. A machine carries out a target only if its serial is greater than the one in the status. So an
   empty or restored etcd, in which the target is missing or older, takes no config away. After a
   factory reset, a machine has no stored status, but etcd may still have a target from before. The
   machine copies that serial into its first status, and so does not carry out the old target.
3. The machine writes `APPLYING` before it changes anything, in a transaction that requires the
   target to be unchanged. The leader blames a config for a machine's silence only after that.
4. The machine writes `APPLIED` once it is healthy. If it is not, or if it cannot write that in
   time, it goes back to the layers that it had, and writes `FAILED` as soon as it can.
5. A target that arrives in the meantime is carried out afterwards.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from services.lib.text.sizes import mebibytes

MAX_CONFIG_BYTES = 1 << 20
"""The size limit of a stored config. etcd accepts requests of up to 1.5 MB."""


@dataclass(frozen=True, slots=True)
class Layer:
    """One revision of one group's config."""

    group: str
    """`all`, or a selector such as `disk=ssd,role=web`."""
    revision: int
    digest: str
    """The SHA-256 of the file, which is stored exactly as it was given."""
    time: float = 0.0
    """When the revision was set. After a restore of etcd, the time shows that a machine's layer is
    newer than the revisions that etcd still has."""


@dataclass(frozen=True, slots=True)
class Target:
    """The leader's order to a machine to run exactly these layers. Later layers win."""

    serial: int
    """0 if the leader has withdrawn the order, because the machine did not take it in time."""
    layers: tuple[Layer, ...] = ()


@dataclass(frozen=True, slots=True)
class Turn:
    """The target that the leader waits for before it changes the next machine."""

    machine: str
    serial: int
    group: str = ""
    """The group whose new revision the machine tries. Empty if the machine only gets revisions that
    have been rolled out already, as after it was down."""
    revision: int = 0


class State(StrEnum):
    """What a machine did with the last target that it took."""

    IDLE = "idle"
    """It has not carried out any target."""
    APPLYING = "applying"
    """It is applying the target, checking its health, or reverting."""
    APPLIED = "applied"
    FAILED = "failed"
    """The target could not be applied or made the machine unhealthy, and the machine reverted."""
    POSTPONED = "postponed"
    """It keeps its layers for a reason that says nothing about the config, such as a reboot for an
    update. The leader passes over the machine, and orders it again later."""
    UNSUPPORTED = "unsupported"
    """It has no config service, and takes no targets."""


@dataclass(frozen=True, slots=True)
class Status:
    """A machine's report. It has no lease, so it also describes a machine that is down."""

    serial: int = 0
    """The serial of the last target that the machine took."""
    state: State = State.IDLE
    layers: tuple[Layer, ...] = ()
    """The layers that the machine would boot with. They change only with `APPLIED`."""
    detail: str = ""
    """Why the target failed or was postponed. Every reader sees it, so it quotes no config."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    """The metadata that the machine declares, as returned by `own_metadata`."""
    address: str = ""
    hostname: str = ""
    notes: tuple[str, ...] = ()
    """Remarks on the last target, such as changes that need a reboot or cannot be undone."""
    templates: tuple[str, ...] = ()
    """The current errors of templates. They do not affect a rollout."""


def digest_of(data: bytes) -> str:
    """Return the digest under which a config is stored."""
    return hashlib.sha256(data).hexdigest()


def too_large(count: int) -> tuple[str, str]:
    """Return the message and the hint for `count` configs that exceed `MAX_CONFIG_BYTES`."""
    limit = f"larger than {mebibytes(MAX_CONFIG_BYTES)}, which is the limit for etcd"
    if count > 1:
        return f"together, the configs are {limit}", "set them one at a time"
    return f"the config is {limit}", "compress it with gzip, or let it download its large files"


def shadow(
    shadowed: Mapping[str, str], before: Mapping[str, str], after: Mapping[str, str]
) -> dict[str, str]:
    """Return the original values of the metadata keys that layers have changed.

    `before` and `after` are the machine's metadata before and after it has carried out one target.
    `shadowed` is this function's result for the target before that. An empty value stands for a
    missing key.

    For example, if a layer changes `role` from `web` to `db` and adds `disk=ssd`, the result is
    `{"role": "web", "disk": ""}`. A key leaves the result once it has its original value again.
    """
    changed = {key for key in (*before, *after) if before.get(key) != after.get(key)}
    original = {key: before.get(key, "") for key in changed} | dict(shadowed)
    return {key: value for key, value in original.items() if value != after.get(key, "")}


def own_metadata(current: Mapping[str, str], shadowed: Mapping[str, str]) -> dict[str, str]:
    """Return the metadata that a machine would have without its layers.

    Only this metadata selects groups. Otherwise a config for `role=web` that sets `role=db` would
    take its machine out of the group. The config would be removed, the machine would be in the
    group again, and so on forever.
    """
    return {key: value for key, value in {**current, **shadowed}.items() if value}
