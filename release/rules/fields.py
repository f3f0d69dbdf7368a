"""The encoding of a channel's state in its TUF roles.

Machines ignore these fields. docs/reference/channel-rules.md has the format.

The field `HISTORY` has:

    releases     for each release, its percentage, its spans, and the rules that were waived for it
    lifted       the update barriers that were removed on purpose
    abandoned    the versions whose machines a withdrawal has knowingly left without an update
    exemptions   when and why a rule was loosened or overridden
    decisions    the vendor's current decisions about vulnerabilities; `decisions_revision` counts
                 their changes, and `retracted` has the digests of those that were taken back
"""

import datetime
from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from typing import Any

from tuf.api.metadata import Snapshot, Targets, Timestamp

from release.rules.checks import Requirement
from release.rules.decisions import PublishedDecisions
from release.rules.gates import GateRules
from release.rules.model import Barrier, ChannelState, Exemption, OfferHistory, Span
from release.rules.record import recorded
from release.rules.upgrade import upgrade
from services.lib.release.version import VersionError, parse_version
from services.lib.trust.errors import MetadataError
from services.lib.trust.layout import Channel, archive_role, release_role

RULES = "x-strake-rules"
"""The field of a channel's role with its requirements and barriers."""
HISTORY = "x-strake-ledger"
"""The field with a channel's past: when each release was offered, its waivers, and so on.

It grows with each release. Once it is large, it is stored in the channel's archive role, which
lists the older releases, and which machines rarely download.
"""
PRUNED = "x-strake-pruned"
"""The field of a release role that lists the names of the files that retention has removed."""
OUTAGES = "x-strake-outages"
"""The field of the snapshot with the last periods in which the timestamp had expired."""

_FORMAT = 1
_MAX_OUTAGES = 20


def read_channel(listing: Channel, role: Callable[[str], Targets | None]) -> ChannelState:
    """Return a channel's state, given its verified roles by name. Raises MetadataError.

    `listing` has the channel's releases, as machines read them.
    """
    fields = _stored_fields(listing.name, role)
    # Each release has a role of its own. That role says whether retention has removed the release's
    # files, and has the *record* of the checks that the release passed to enter the channel.
    pruned = set()
    records = {}
    for offer in listing.offers:
        release = role(release_role(listing.name, offer.version))
        if release and release.unrecognized_fields.get(PRUNED):
            pruned.add(offer.version)
        elif record := recorded(release):
            records[offer.version] = record
    channel = ChannelState(listing, pruned=frozenset(pruned), records=records)
    try:
        if RULES in fields:
            channel = with_fields(channel, fields)
        return upgrade(channel, fields.get(HISTORY, {}).get("releases", {}))
    except (LookupError, TypeError, ValueError, AttributeError, VersionError) as error:
        message = f"the rules of {listing.name} cannot be read: {error!r}"
        raise MetadataError(message, "newer tools may have written them; pull") from error


def _stored_fields(channel: str, role: Callable[[str], Targets | None]) -> dict[str, Any]:
    # `HISTORY` may be in the archive role. If both roles have a field, the channel's role wins.
    fields: dict[str, Any] = {}
    for role_name in (archive_role(channel), channel):
        if targets := role(role_name):
            fields |= targets.unrecognized_fields
    return fields


def read_outages(
    snapshot: Snapshot, timestamp: Timestamp, now: datetime.datetime
) -> tuple[Span, ...]:
    """Return the recent periods without a valid timestamp, including one that still lasts."""
    moment = int(now.timestamp())
    # An outage that is recorded for the future was written with a wrong clock, and is cut off.
    recorded = snapshot.unrecognized_fields.get(OUTAGES, ())
    spans = [(int(start), min(int(end), moment)) for start, end in recorded if int(start) < moment]
    expired = int(min(snapshot.expires, timestamp.expires).timestamp())
    # Version 0 is the placeholder of a repository in which nothing is published yet.
    if timestamp.version and expired < moment:
        spans.append((expired, moment))
    return tuple(spans[-_MAX_OUTAGES:])


def channel_fields(channel: ChannelState) -> dict[str, Any]:
    """Return the fields `RULES` and `HISTORY`."""
    rules = {
        "format": _FORMAT,
        "gate": _gate_fields(channel.gate) if channel.gate else None,
        "barriers": [
            {"version": str(barrier.version), "needed_from": str(barrier.needed_from)}
            for barrier in channel.barriers
        ],
    }
    stored = {
        "releases": {str(v): _history_fields(past) for v, past in channel.history.items()},
        "lifted": sorted(map(str, channel.lifted)),
        "abandoned": sorted(map(str, channel.abandoned)),
        "exemptions": [asdict(exemption) for exemption in channel.exemptions],
        "decisions": dict(channel.decisions.current),
        "decisions_revision": channel.decisions.revision,
        "retracted": sorted(channel.decisions.retracted),
    }
    return {RULES: rules, HISTORY: _without_empty(stored)}


def with_fields(channel: ChannelState, fields: Mapping[str, Any]) -> ChannelState:
    """Return a channel with what `channel_fields` has encoded."""
    rules = fields[RULES]
    stored = fields.get(HISTORY, {})
    if rules["format"] != _FORMAT:
        raise ValueError(f"format {rules['format']}")
    history = {parse_version(v): _history(past) for v, past in stored.get("releases", {}).items()}
    return replace(
        channel,
        gate=_gate(rules["gate"]) if rules["gate"] else None,
        barriers=tuple(
            Barrier(parse_version(barrier["version"]), parse_version(barrier["needed_from"]))
            for barrier in rules["barriers"]
        ),
        history=history,
        lifted=frozenset(map(parse_version, stored.get("lifted", ()))),
        abandoned=frozenset(map(parse_version, stored.get("abandoned", ()))),
        exemptions=tuple(Exemption(**entry) for entry in stored.get("exemptions", ())),
        decisions=PublishedDecisions(
            int(stored.get("decisions_revision", 0)),
            dict(stored.get("decisions", {})),
            frozenset(stored.get("retracted", ())),
        ),
    )


def _gate_fields(gate: GateRules) -> dict[str, object]:
    return {
        "policy": gate.policy,
        "checks": [_without_empty(asdict(check)) for check in gate.checks],
        "days": gate.days,
        "rebuilders": gate.rebuilders,
        "support_end": gate.support_end.isoformat() if gate.support_end else None,
    }


def _gate(fields: Mapping[str, Any]) -> GateRules:
    return GateRules(
        str(fields["policy"]),
        tuple(Requirement(**check) for check in fields["checks"]),
        int(fields["days"]),
        int(fields["rebuilders"]),
        datetime.date.fromisoformat(fields["support_end"]) if fields["support_end"] else None,
    )


def _history_fields(history: OfferHistory) -> dict[str, object]:
    optional = {
        "spans": [list(span) for span in history.spans],
        "offered_since": history.offered_since,
        "waived": list(history.waived),
    }
    return {"rollout": history.rollout, **_without_empty(optional)}


def _history(fields: Mapping[str, Any]) -> OfferHistory:
    return OfferHistory(
        int(fields["rollout"]),
        tuple((int(start), int(end)) for start, end in fields.get("spans", ())),
        int(fields.get("offered_since", 0)),
        tuple(fields.get("waived", ())),
    )


def _without_empty(fields: Mapping[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value}
