"""The TUF roles, target paths and custom fields of a release repository.

The publisher and the client share this module.

Roles: the top-level `targets` role delegates to `alpha`, `beta` and `stable`, and then to the
channels that a brand defines. Each channel has its own keys and a terminating delegation of
`<role>/*/*`, so one channel's key cannot sign for another.
A channel role lists the `manifest.json` of its newest releases, each with an `Offer` in `custom`.
It delegates the files of each release to a role `<channel>-<version>` with the same keys. Its last
delegation is to `<channel>-archive`, which does the same for all older releases. An update check
therefore downloads no more channel metadata for 300 releases than for twelve, and older releases
can still be found by path.

TUF does not allow a role to be removed from the snapshot. The snapshot lists the roles of archived
releases by version only, which takes 35 bytes each.

Targets: release files are at `<channel>/<version>/<name>`. The public keys that sign artifacts and
rebuild statements are at `keys/<name>`, signed by the top-level `targets` role.

Deltas: a release role also lists deltas, named `from-<older version>.difference`. A machine that
runs the older version downloads the delta instead of the new root slot and UKI. A delta's `custom`
holds the source version and the dm-verity root hash of that version's slot. Deltas are derived from
the two releases, so no manifest lists them.

Flavors: an `Offer` has the root slot and UKI of the lean flavor, and those of other flavors
under `flavors`. Their deltas are named `from-<older version>.<flavor>-difference`. Agents that know
no flavors ignore both. A release without the lean flavor repeats the metal flavor's files in
the mandatory fields.

Architectures: all of the above is for x86-64. The files of other architectures are under
`architectures`, by architecture and flavor. Agents that know no architectures never read that
field, whatever flavor they are told to install. The deltas for arm64 end in `.arm-difference`,
because older tools take only a name with letters there for a delta, which they then skip.

Supplements: signed files that can change without a new release. Each kind has a role
`<channel>-<kind>` with the channel's keys, for the paths `<channel>/<kind>/*`. `advisories` has the
documents for scanners and people, and `vulnerabilities` the small lists for machines, which
therefore never load the longer role. `sources` has the lists of each release's source code. A file
about one release has its `version` in `custom`. Clients that know no supplements never look up
these paths.

Rebuild statements are stored in `reproductions/<version>/`, outside TUF. No metadata lists them;
they are verified by their own signatures. The same holds for the test results in
`qualifications/<version>/`.

Extra signed fields start with `x-strake-`. The specification allows additional fields.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from securesystemslib.signer import Key
from tuf.api.metadata import Root, TargetFile, Targets

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.release.flavors import LEAN, qualified
from services.lib.release.variants import Variant
from services.lib.release.version import BRANCHES, STABLE, Version, VersionError, parse_version
from services.lib.text.times import RFC3339, rfc3339
from services.lib.trust.errors import MetadataError
from services.lib.trust.file_names import MANIFEST, is_file_name

CHANNELS = BRANCHES
"""The built-in channels. A repository can have more, which `delegated_channels` returns."""
TEST_KEY_CHANNEL = "alpha"
"""The only channel that test keys may sign."""
ROLE_PATHS = "{role}/*/*"

SIGNED_AT = "x-strake-signed"
CUSTOM_KEY = SIGNED_AT.split("-")[1]
"""The key of our data in `custom`.

It is computed because branded images are searched for the literal word, and they contain this file.
"""
WITHDRAWN = "x-strake-withdrawn"
MAX_RECENT_RELEASES = 12
"""The number of releases, and of withdrawals, that a channel role lists outside its archive."""
TEST_KEY = "x-strake-test-key"
KEY_NAME = "x-strake-name"
KEY_LABELS = "x-strake-keys"
"""The field of root and targets that maps key IDs to their `TEST_KEY` and `KEY_NAME` labels.

Repositories up to release 351 have the labels inside the keys. A key ID is the digest of all fields
of the key, so clients that recompute key IDs reject such keys.
"""

_LABELS = (KEY_NAME, TEST_KEY)

KEYS = "keys"

ADVISORIES, VULNERABILITIES, SOURCES = SUPPLEMENTS = ("advisories", "vulnerabilities", "sources")

PINNED_ROOT = Path("/usr/lib/strake/trust/root.json")
"""The trusted root that a machine starts from. The build (`tools.brand`) adds it to the image."""

_HASH = re.compile(r"[0-9a-f]{64}", re.ASCII)
_DELTA = re.compile(r".*\.(?:(?P<flavor>[a-z]+)-)?difference", re.S)
_DELTA_LABELS = {architectures.ARM64.name: "arm"}


@dataclass(frozen=True, slots=True)
class Blob:
    """A file of a release: its name, its SHA-256 in hexadecimal and its size in bytes."""

    name: str
    sha256: str
    size: int


@dataclass(frozen=True, slots=True)
class FlavorFiles:
    """The root slot and the UKI of one flavor of a release, for one architecture."""

    flavor: str
    slot: Blob
    uki: Blob
    architecture: Architecture = architectures.DEFAULT

    @property
    def variant(self) -> Variant:
        """The system that these files are."""
        return Variant(self.architecture, self.flavor)


@dataclass(frozen=True, slots=True)
class Offer:
    """A release's entry in a channel, signed with the channel's key.

    Attributes:
        manifest: the release's `manifest.json`.
        slot: the root slot image.
        uki: the unified kernel image.
        since: the time at which the release entered the channel.
        barrier: the release that older machines install first. The metadata calls it `floor`.
        rollout: the percentage of machines that get the release. See `release.manifest.Policy`.
        flavors: the files of the flavors other than the default one.
        architectures: the files of the architectures other than x86-64.
        cohort: the earlier release whose rollout this one continues, with the same machines.
    """

    version: Version
    manifest: Blob
    slot: Blob
    uki: Blob
    since: datetime.datetime
    barrier: Version | None = None
    rollout: int = 100
    flavors: tuple[FlavorFiles, ...] = ()
    architectures: tuple[FlavorFiles, ...] = ()
    cohort: Version | None = None

    @property
    def all_flavors(self) -> tuple[FlavorFiles, ...]:
        """The files of every flavor for x86-64, the default one first if the release has it."""
        # Without the lean flavor, `slot` and `uki` only repeat the files of another flavor.
        if any(files.slot == self.slot for files in self.flavors):
            return self.flavors
        return (FlavorFiles(LEAN, self.slot, self.uki), *self.flavors)

    @property
    def all_files(self) -> tuple[FlavorFiles, ...]:
        """The files of every flavor and architecture, those for x86-64 first."""
        return (*self.all_flavors, *self.architectures)

    @property
    def architecture_names(self) -> tuple[str, ...]:
        """The architectures that the release has, x86-64 first."""
        return tuple(dict.fromkeys(files.architecture.name for files in self.all_files))

    def of_flavor(self, flavor: str) -> Offer | None:
        """Like `of_variant`, for a flavor on x86-64."""
        return self.of_variant(Variant(architectures.DEFAULT, flavor))

    def of_variant(self, variant: Variant) -> Offer | None:
        """Return the offer with a variant's slot and UKI, or None if the release lacks it."""
        for files in self.all_files:
            if files.variant == variant:
                return replace(self, slot=files.slot, uki=files.uki, flavors=(), architectures=())
        return None

    def as_custom(self) -> dict[str, object]:
        """Return the `custom` field for the target of the release's manifest."""
        flavors = _flavor_fields(self.flavors)
        others = {
            name: _flavor_fields(
                files for files in self.architectures if files.architecture.name == name
            )
            for name in self.architecture_names[1:]
        }
        return {
            CUSTOM_KEY: {
                "version": str(self.version),
                "slot": _blob_fields(self.slot),
                "uki": _blob_fields(self.uki),
                "since": rfc3339(self.since),
                "floor": str(self.barrier) if self.barrier else None,
                "rollout": self.rollout,
                **({"cohort": str(self.cohort)} if self.cohort else {}),
                **({"flavors": flavors} if flavors else {}),
                **({"architectures": others} if others else {}),
            }
        }


@dataclass(frozen=True, slots=True)
class Withdrawal:
    """The record of a release that was withdrawn from a channel, with the reason and the time."""

    version: Version
    why: str
    when: datetime.datetime

    def as_fields(self) -> dict[str, str]:
        """Return the JSON entry for the channel role's list of withdrawals."""
        return {"version": str(self.version), "why": self.why, "when": rfc3339(self.when)}


@dataclass(frozen=True, slots=True)
class Channel:
    """The releases of a channel, newest first, and its withdrawals.

    Both lists leave out the archive if `Session.channel` did not need to load it.
    """

    name: str
    expires: datetime.datetime
    offers: tuple[Offer, ...] = ()
    withdrawn: tuple[Withdrawal, ...] = ()

    @property
    def current(self) -> Offer | None:
        """The newest release, or None if the channel is empty."""
        return self.offers[0] if self.offers else None

    def offer(self, version: Version) -> Offer | None:
        """Return the offer for `version`, or None if the channel does not contain it."""
        return next((offer for offer in self.offers if offer.version == version), None)


def delegated_channels(targets: Targets) -> tuple[str, ...]:
    """Return the channels that the top-level targets role delegates to, the built-in ones first."""
    roles = targets.delegations.roles if targets.delegations else None
    return tuple(roles or ())


def previous_channel(channel: str) -> str:
    """Return the channel from which releases come, or an empty string for the first."""
    if channel not in CHANNELS:
        return STABLE
    position = CHANNELS.index(channel)
    return CHANNELS[position - 1] if position > 0 else ""


def recommended_first(channels: Iterable[str]) -> tuple[str, ...]:
    """Sort channels for a newcomer: stable, a brand's own channels, beta and alpha."""
    ranks = {name: -number for number, name in enumerate(CHANNELS)}
    just_after_stable = ranks[STABLE] + 0.5
    return tuple(sorted(channels, key=lambda name: ranks.get(name, just_after_stable)))


def labelled_keys(signed: Root | Targets) -> dict[str, Key]:
    """Return copies of the keys in root or targets metadata, by key ID, with labels merged in."""
    delegations = signed.delegations if isinstance(signed, Targets) else None
    delegated_keys = delegations.keys if delegations else {}
    keys = signed.keys if isinstance(signed, Root) else delegated_keys
    labels = signed.unrecognized_fields.get(KEY_LABELS)
    labels = labels if isinstance(labels, dict) else {}
    return {
        keyid: Key.from_dict(keyid, key.to_dict() | dict(_labels_in(labels.get(keyid))))
        for keyid, key in keys.items()
    }


def without_labels(key: Key) -> Key:
    """Return a key without its labels. Metadata lists this form, and the key ID is its digest."""
    fields = {name: value for name, value in key.to_dict().items() if name not in _LABELS}
    return Key.from_dict(key.keyid, fields)


def labels(keys: Iterable[Key]) -> dict[str, dict[str, object]]:
    """Return the value of the `KEY_LABELS` field for `keys`."""
    return {key.keyid: dict(_labels_in(key.unrecognized_fields)) for key in keys}


def _labels_in(value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, Mapping):
        yield from ((name, value[name]) for name in _LABELS if name in value)


def target_path(channel: str, version: Version | str, name: str) -> str:
    """Return the TUF target path of a file of a release."""
    return f"{channel}/{version}/{name}"


def release_role(channel: str, version: Version | str) -> str:
    """Return the name of the role that lists a release's files."""
    return f"{channel}-{version}"


def archive_role(channel: str) -> str:
    """Return the name of the role that lists a channel's older releases."""
    return f"{channel}-archive"


def supplement_role(channel: str, kind: str) -> str:
    """Return the name of the role that lists one of a channel's `SUPPLEMENTS`."""
    return f"{channel}-{kind}"


def delta_name(old: Version, flavor: str = LEAN) -> str:
    """Return the file name of a delta from version `old`. `flavor` is a `Variant.name`."""
    return f"from-{old}.{qualified('difference', _DELTA_LABELS.get(flavor, flavor))}"


def delta_flavor(path: str) -> str | None:
    """Return the `Variant.name` of the delta with this path, or None if it is not a delta's."""
    match = _DELTA.fullmatch(path)
    if match is None:
        return None
    label = match["flavor"] or LEAN
    return next((name for name, own in _DELTA_LABELS.items() if own == label), label)


def delta_custom(old: Version, root_hash: str) -> dict[str, object]:
    """Return the `custom` field of a delta's target."""
    return {CUSTOM_KEY: {"from": str(old), "slot": root_hash}}


def parse_delta(path: str, custom: object) -> tuple[Version, str] | None:
    """Return a delta's source version and source root hash, or None if `path` is not a delta.

    Raises:
        MetadataError: `custom` is malformed or does not match the file name.
    """
    if (flavor := delta_flavor(path)) is None:
        return None
    try:
        fields = _json_object(_json_object(custom)[CUSTOM_KEY])
        old = parse_version(str(fields["from"]))
        root_hash = str(fields["slot"])
    except (KeyError, TypeError, VersionError) as error:
        raise MetadataError(f"{path}: malformed custom metadata: {error}") from error
    if path.rpartition("/")[2] != delta_name(old, flavor) or not _HASH.fullmatch(root_hash):
        raise MetadataError(f"{path}: invalid delta source: {old}, slot {root_hash[:64]!r}")
    return old, root_hash


def key_usage(file: TargetFile) -> Mapping[str, str]:
    """Return the custom fields of a target under `keys/`, or an empty mapping if it has none.

    The field `usage` is `artifacts` or `rebuilders`, along with the key's `name`, or `keyless`,
    along with `issuer` and `identity`.
    """
    return custom_fields(file.custom)


def custom_fields(custom: object) -> Mapping[str, Any]:
    """Return our fields in a target's `custom`, or an empty mapping if it has none."""
    fields = custom.get(CUSTOM_KEY) if isinstance(custom, dict) else None
    return fields if isinstance(fields, dict) else {}


def parse_time(text: object) -> datetime.datetime:
    """Parse a time in TUF's format.

    Raises:
        MetadataError: `text` has a different format.
    """
    try:
        return datetime.datetime.strptime(str(text), RFC3339).replace(tzinfo=datetime.UTC)
    except ValueError as error:
        raise MetadataError(f"{text!r} is not a time such as 2026-01-01T00:00:00Z") from error


def parse_offer(channel: str, path: str, sha256: str, size: int, custom: object) -> Offer:
    """Parse the target of a release manifest in a channel role.

    Raises:
        MetadataError: the custom fields are missing or malformed, or `path` is not the manifest
            path for their version in this channel.
    """
    if not path.startswith(f"{channel}/") or not path.endswith(f"/{MANIFEST}"):
        raise MetadataError(f"{path} is not the manifest of a release in {channel}")
    try:
        fields = _json_object(_json_object(custom)[CUSTOM_KEY])
        version = parse_version(str(fields["version"]))
        if path != target_path(channel, version, MANIFEST):
            raise MetadataError(f"{path} does not match its version field, {version}")
        rollout = fields["rollout"]
        if not isinstance(rollout, int) or not 0 <= rollout <= 100:
            raise MetadataError(f"{path}: rollout {rollout!r} is not a percentage")
        barrier = fields["floor"]
        return Offer(
            version=version,
            manifest=Blob(MANIFEST, sha256, size),
            slot=_blob(fields["slot"]),
            uki=_blob(fields["uki"]),
            since=parse_time(fields["since"]),
            barrier=None if barrier is None else parse_version(str(barrier)),
            rollout=rollout,
            cohort=parse_version(str(fields["cohort"])) if "cohort" in fields else None,
            flavors=_flavor_files(fields.get("flavors", {}), architectures.DEFAULT),
            architectures=tuple(
                files
                for name, flavors in sorted(_json_object(fields.get("architectures", {})).items())
                for files in _flavor_files(flavors, architectures.named(name))
            ),
        )
    except (KeyError, TypeError, VersionError) as error:
        raise MetadataError(f"{path}: malformed custom metadata: {error}") from error


def parse_channel(name: str, roles: Iterable[Targets], expires: datetime.datetime) -> Channel:
    """Merge a channel's role and, if given, its archive role into a `Channel`.

    Raises:
        MetadataError: a role has malformed targets or withdrawals.
    """
    offers: dict[Version, Offer] = {}
    withdrawn: list[Withdrawal] = []
    for role in roles:
        for path, file in role.targets.items():
            sha256 = file.hashes.get("sha256")
            if sha256 is None:
                raise MetadataError(f"{path}: the metadata has no SHA-256 hash")
            offer = parse_offer(name, path, sha256, file.length, file.custom)
            offers.setdefault(offer.version, offer)
        # The archive is the last role, and its older withdrawals go first.
        withdrawn = [*parse_withdrawals(role.unrecognized_fields.get(WITHDRAWN)), *withdrawn]
    ordered = sorted(offers.values(), key=lambda offer: offer.version, reverse=True)
    return Channel(name, expires, tuple(ordered), tuple(withdrawn))


def parse_withdrawals(fields: object) -> tuple[Withdrawal, ...]:
    """Parse the `WITHDRAWN` field of a channel role. A missing field means no withdrawals.

    Raises:
        MetadataError: an entry is malformed.
    """
    if fields is None:
        return ()
    try:
        if not isinstance(fields, list):
            raise TypeError("not a list")
        return tuple(
            Withdrawal(
                parse_version(str(entry["version"])), str(entry["why"]), parse_time(entry["when"])
            )
            for entry in map(_json_object, fields)
        )
    except (KeyError, TypeError, VersionError) as error:
        raise MetadataError(f"{WITHDRAWN} is malformed: {error}") from error


def _json_object(value: object) -> Mapping[str, object]:
    if not isinstance(value, Mapping):
        raise TypeError("not a JSON object")
    return value


def _flavor_files(value: object, architecture: Architecture) -> tuple[FlavorFiles, ...]:
    flavors = ((name, _json_object(files)) for name, files in sorted(_json_object(value).items()))
    return tuple(
        FlavorFiles(name, _blob(files["slot"]), _blob(files["uki"]), architecture)
        for name, files in flavors
    )


def _flavor_fields(files: Iterable[FlavorFiles]) -> dict[str, object]:
    return {
        entry.flavor: {"slot": _blob_fields(entry.slot), "uki": _blob_fields(entry.uki)}
        for entry in files
    }


def _blob(value: object) -> Blob:
    fields = _json_object(value)
    name = fields["name"]
    sha256 = fields["sha256"]
    size = fields["size"]
    if not isinstance(name, str) or not isinstance(sha256, str) or not isinstance(size, int):
        raise TypeError("a file entry needs name, sha256 and size")
    if not is_file_name(name) or len(sha256) != 64 or size < 0:
        raise TypeError(f"invalid file entry {name!r}")
    return Blob(name, sha256, size)


def _blob_fields(blob: Blob) -> dict[str, object]:
    return {"name": blob.name, "sha256": blob.sha256, "size": blob.size}
