"""The keys under `config/` in the registry, and the JSON encoding of targets and statuses.

    config/groups/GROUP     a group's revisions and their outcomes
    config/texts/DIGEST     a config, exactly as it was given; stored once for all machines
    config/edited           written by every edit through the API, so that edits cannot overlap
    config/turn             {machine, serial, group, revision}: the step that a rollout is at
    config/target/MACHINE   {serial, layers}: written by the leader, read by that machine
    config/status/MACHINE   {serial, state, layers, ...}: written by that machine; no lease
    config/live/MACHINE     empty, on the machine's lease: its fleetd runs and supports configs

A worker can read only its own target, status and `live` key. It gets texts from a member's API,
which serves those that the worker's target names. Decoders ignore unknown JSON keys.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

from services.cluster.group_config.model import Layer, State, Status, Target, Turn
from services.fleet.registry.changes import dump, load

PREFIX = "config/"
GROUPS = "config/groups/"
TEXTS = "config/texts/"
EDITED = "config/edited"
TURN = "config/turn"
TARGETS = "config/target/"
STATUSES = "config/status/"
LIVE = "config/live/"

BINDS_GROUPS = "binds_groups"
"""A field that this release writes into every status. It shows that the machine's fleetd would obey
the key `cluster/bound-groups` if it became the leader, and so would not let workers choose their
own groups. An older fleetd ignores that key, and lacks the field."""

DECODE_ERRORS = (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError)
"""The exceptions that decoding a malformed value can raise."""
_MAX_DETAIL = 2000


def encode_target(target: Target) -> bytes:
    return dump(asdict(target))


def decode_target(value: bytes) -> Target:
    fields = load(value)
    return Target(int(fields["serial"]), decode_layers(fields["layers"]))


def encode_status(status: Status) -> bytes:
    return dump(asdict(status) | {BINDS_GROUPS: True})


def decode_status(value: bytes) -> Status:
    fields = load(value)
    return Status(
        int(fields["serial"]),
        State(fields["state"]),
        decode_layers(fields["layers"]),
        str(fields.get("detail", ""))[:_MAX_DETAIL],
        {key: str(text) for key, text in fields.get("metadata", {}).items()},
        str(fields.get("address", "")),
        str(fields.get("hostname", "")),
        tuple(map(str, fields.get("notes", ()))),
        tuple(map(str, fields.get("templates", ()))),
    )


def encode_turn(turn: Turn) -> bytes:
    return dump(asdict(turn))


def decode_turn(value: bytes) -> Turn:
    fields = load(value)
    return Turn(fields["machine"], int(fields["serial"]), fields["group"], int(fields["revision"]))


def decode_layers(entries: Iterable[dict[str, Any]]) -> tuple[Layer, ...]:
    """Convert the JSON form of layers, which is `dataclasses.asdict` of each."""
    return tuple(
        Layer(
            str(entry["group"]), int(entry["revision"]), str(entry["digest"]), float(entry["time"])
        )
        for entry in entries
    )
